"""Named clusters: which servers are asked with which secret, whatever else is set."""

import json
import stat
from pathlib import Path

import pytest

from tests.unit.cli.all_commands import COMMANDS
from tests.unit.cli.running import Zlayerd
from tests.unit.cli.scripted import Scripted, said, scripted

EMPTY = said({"items": [], "revision": 1})
SECRET, OTHER = "zlat_of-the-context", "zlat_of-another-cluster"


@pytest.fixture
def zlayerd(alone: Zlayerd) -> Zlayerd:
    alone.secrets = [SECRET, OTHER]
    return alone


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "config" / "zlayerd" / "contexts.json"


def url(server: Scripted) -> str:
    return f"http://127.0.0.1:{server.port}"


def secrets_seen(server: Scripted) -> list[str]:
    return [head.lower().partition("bearer ")[2].splitlines()[0] for head in server.heads]


def test_a_context_is_added_used_shown_and_removed(
    zlayerd: Zlayerd, file: Path, tmp_path: Path
) -> None:
    token = tmp_path / "token"
    token.write_text(SECRET)
    with scripted([EMPTY] * 2) as server:
        zlayerd("context", "add", "prod", url(server), "--token-file", token)
        zlayerd("context", "add", "test", "10.0.0.1", "b.example", "--token-file", "-", stdin=OTHER)
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
        zlayerd("token", "ls", "--context", "prod")
        zlayerd("context", "use", "prod")
        zlayerd("token", "ls")
        assert secrets_seen(server) == [SECRET] * 2
    listed = json.loads(zlayerd("context", "ls", "-o", "json").out)["items"]
    assert [(each["name"], each["is_current"], each["secret"]) for each in listed] == [
        ("local", False, ""), ("prod", True, str(token)), ("test", False, "kept here"),
    ]  # fmt: skip
    shown = json.loads(zlayerd("context", "show", "test", "-o", "json").out)
    assert shown["addresses"] == ["https://10.0.0.1:3669", "https://b.example:3669"]
    zlayerd("context", "rm", "prod")
    assert zlayerd("context", "show", "-o", "name").out == "local\n"
    assert "prod" not in file.read_text()


def test_the_more_explicit_setting_wins(zlayerd: Zlayerd, tmp_path: Path) -> None:
    """And no cluster is sent the secret of another, unless that is typed."""
    token = tmp_path / "other"
    token.write_text(OTHER)
    with scripted([EMPTY] * 5) as named, scripted([EMPTY] * 3) as other:
        zlayerd("context", "add", "a", url(named), "--token-file", "-", stdin=SECRET)
        zlayerd("context", "add", "bare", url(named))
        # Of this machine's own server, say.
        zlayerd.monkeypatch.setenv("ZLAYER_TOKEN_FILE", str(token))
        zlayerd.monkeypatch.setenv("ZLAYER_CONTEXT", "a")
        zlayerd("token", "ls")
        zlayerd("token", "ls", "--token-file", token)
        zlayerd("token", "ls", "--context", "bare")  # Has no secret of its own.
        # An address takes the place of the whole context.
        zlayerd("token", "ls", "--addr", url(other))
        zlayerd.monkeypatch.setenv("ZLAYER_ADDR", url(other))
        zlayerd("token", "ls")
        # But one that is named is meant, whatever variables say.
        zlayerd("token", "ls", "--context", "a")
        zlayerd("token", "ls", "--context", "a", "--token-file", token)
        zlayerd("token", "ls", "--context", "a", "--addr", url(other))
    assert secrets_seen(named) == [SECRET, OTHER, OTHER, SECRET, OTHER]
    assert secrets_seen(other) == [OTHER, OTHER, SECRET]


def test_local_is_this_machines_own_server(zlayerd: Zlayerd) -> None:
    zlayerd("context", "add", "a", "http://127.0.0.1:1", "--token-file", "-", stdin=SECRET)
    zlayerd("context", "use", "a")
    zlayerd.monkeypatch.setenv("ZLAYER_TOKEN", OTHER)
    assert "127.0.0.1:1" in zlayerd("status", code=6).err
    assert "no-server-here/admin.token" in zlayerd("status", "--context", "local", code=5).err
    zlayerd("context", "use", "local")
    zlayerd.monkeypatch.delenv("ZLAYER_TOKEN")
    assert "no-server-here/admin.token" in zlayerd("status", code=5).err


def test_a_contexts_token_is_never_sent_unencrypted_over_a_network(zlayerd: Zlayerd) -> None:
    zlayerd("context", "add", "a", "http://10.0.0.1", "--token-file", "-", stdin=SECRET)
    assert "is not sent to http://10.0.0.1" in zlayerd("status", "--context", "a", code=1).err


@pytest.mark.parametrize(
    ("args", "code", "says"),
    [
        (["add", "a b", "http://127.0.0.1"], 1, "is not a valid context name"),
        (["add", "local", "http://127.0.0.1"], 1, "this machine's own server"),
        (["add", "a", "ftp://127.0.0.1"], 1, "expected http://HOST:PORT"),
        (["add", "a", "http://127.0.0.1", "--token-file", "gone"], 5, "gone: No such file"),
        (["add", "a", "http://127.0.0.1", "--ca", "gone"], 1, "--ca gone"),
        (["add", "there", "http://127.0.0.1"], 1, "context there already exists"),
        (["use", "gone"], 1, "known contexts: local, there"),
        (["rm", "gone"], 1, "known contexts: local, there"),
        (["rm", "local"], 1, "can't be removed"),
    ],
)
def test_a_failed_command_leaves_the_contexts_unchanged(
    zlayerd: Zlayerd, file: Path, args: list[str], code: int, says: str
) -> None:
    zlayerd("context", "add", "there", "http://127.0.0.1:1")
    before = file.read_bytes()
    assert says in zlayerd("context", *args, code=code).err
    assert file.read_bytes() == before


def test_a_file_that_can_not_be_used_is_named(zlayerd: Zlayerd, file: Path) -> None:
    zlayerd("context", "add", "a", "http://127.0.0.1:1")
    assert "there is no context 'b'" in zlayerd("status", "--context", "b", code=1).err
    file.chmod(0o640)
    assert f"chmod 600 {file}" in zlayerd("status", code=1).err
    file.chmod(0o600)
    for content in (
        "{",
        "[]",
        '{"contexts": {"a": {}}}',
        '{"contexts": {"a": {"addresses": [], "x": 1}}}',
    ):
        file.write_text(content)
        assert f"{file}: can't be used" in zlayerd("status", code=1).err
    # Who names a server needs no context.
    zlayerd.monkeypatch.setenv("ZLAYER_TOKEN", SECRET)
    zlayerd("status", "--addr", "http://127.0.0.1:1", code=6)


def test_every_command_that_asks_a_server_takes_it() -> None:
    options = {
        name: {opt for each in command.params for opt in each.opts}
        for name, command in COMMANDS.items()
    }
    asking = {name for name, found in options.items() if "--addr" in found}
    assert len(asking) > 50
    assert {name for name, found in options.items() if "--context" in found} == asking

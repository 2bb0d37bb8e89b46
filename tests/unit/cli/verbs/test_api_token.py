"""`zlayerd api-token`: a new secret is shown once, whatever the format, or is in a file."""

import json
import shlex
from pathlib import Path

import pytest

from tests.unit.cli.running import Zlayerd
from zlayer_native.identity.authority import Authority

MADE = {"name": "ci", "secret": "zlat_new", "expires_ms": None}
CREATE = ("api-token", "create", "ci", "--scope", "read")


@pytest.fixture(autouse=True)
def made(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zlayer_native.client.http.client.Api.post", lambda *_: MADE)


def test_a_new_secret_is_printed_for_people_and_in_documents(zlayerd: Zlayerd) -> None:
    assert zlayerd(*CREATE).out == zlayerd(*CREATE, "-o", "wide").out == "zlat_new\n"
    assert json.loads(zlayerd(*CREATE, "-o", "json").out) == MADE


def test_a_secret_in_a_file_is_nowhere_else(zlayerd: Zlayerd, tmp_path: Path) -> None:
    for number, form in enumerate(("table", "json")):
        file = tmp_path / str(number)
        done = zlayerd(*CREATE, "-o", form, "--out", str(file))
        assert file.read_text() == "zlat_new\n"
        assert file.stat().st_mode & 0o777 == 0o600
        assert "zlat_new" not in done.out + done.err


def test_the_name_is_an_argument_or_an_option(zlayerd: Zlayerd) -> None:
    zlayerd.monkeypatch.setattr(
        "zlayer_native.client.http.client.Api.post", lambda _api, _path, wanted: {**MADE, **wanted}
    )
    create = ("api-token", "create", "--scope", "read", "-o", "name")
    assert zlayerd(*create, "--name", "a").out == zlayerd(*create, "a").out == "a\n"
    assert "has no name" in zlayerd(*create, code=2).err
    assert "not both" in zlayerd(*create, "a", "--name", "b", code=2).err
    zlayerd.monkeypatch.setenv("ZLAYER_CLI_API_TOKEN_CREATE_NAME", "b")
    assert (zlayerd(*create).out, zlayerd(*create, "a").out) == ("b\n", "a\n")


def test_one_line_sets_up_a_context_with_the_ca(zlayerd: Zlayerd, tmp_path: Path) -> None:
    pem = "".join(Authority.create(tmp_path / name).ca_pem for name in ("old", "next"))
    access = {"cluster_id": "abcdefghij", "urls": ["https://[fd00::1]:3669"], "ca_pem": pem}
    zlayerd.monkeypatch.setattr(
        "zlayer_native.client.http.client.Api.post", lambda *_: {**MADE, "access": access}
    )
    done = zlayerd(*CREATE)
    (line,) = done.err.splitlines()
    assert "zlat_new" not in line
    words = shlex.split(line)[1:]
    assert "--ca-data: not a certificate" in zlayerd(*words[:-1], words[-1][:-8], code=1).err
    zlayerd(*words, stdin=done.out)
    context = json.loads(zlayerd("context", "show", "-o", "json").out)
    assert (context["name"], context["addresses"]) == ("ci-abcdefgh", access["urls"])
    assert Path(context["ca_file"]).read_text() == pem
    zlayerd("context", "rm", "ci-abcdefgh")
    assert not Path(context["ca_file"]).exists()

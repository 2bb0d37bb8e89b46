"""The file of API tokens: read again when it changes; damaged, it admits nobody."""

import json
import os
from pathlib import Path

import pytest

from tests.captured_logs import capture_logs
from tests.unit.api.api import NODES, problem, running_api
from zlayer_native.api import ApiTokens, Scope, TokenFile, new_secret
from zlayer_native.api.security.auth import ApiToken
from zlayer_native.errors import IdentityError
from zlayer_native.system.files import private_files as files

SECRET = new_secret()
GOOD = ApiToken.of_secret(SECRET, name="ci", scope=Scope.OPERATE, expires_s=2_000)


def item(**changes: object) -> str:
    document = json.loads(ApiTokens([GOOD]).to_json())
    document["tokens"][0] = {**document["tokens"][0], **changes}
    return json.dumps(document)


def test_tokens_survive_a_round_trip_through_json() -> None:
    other = ApiToken.of_secret(new_secret(), name="admin", scope=Scope.ADMIN)
    tokens = ApiTokens.from_json(ApiTokens([GOOD, other]).to_json())
    assert tokens.authenticate(SECRET, 0) == GOOD
    assert tokens.to_json() == ApiTokens([GOOD, other]).to_json()


@pytest.mark.parametrize(
    "content",
    [
        "",
        "null",
        "[]",
        "{}",
        '{"version": 2, "tokens": []}',
        '{"version": 1}',
        '{"version": 1, "tokens": 5}',
        '{"version": 1, "tokens": [5]}',
        '{"version": 1, "tokens": ' + "[" * 100_000,
        json.dumps({"version": 1, "tokens": [json.loads(item())["tokens"][0]] * 257}),
        item(sha256=SECRET),
        item(sha256=GOOD.sha256.upper()),
        item(sha256=" ".join([GOOD.sha256[:32], GOOD.sha256[32:]])),
        item(sha256=GOOD.sha256[:-1]),
        item(sha256=None),
        item(scope="root"),
        item(scope=3),
        item(expires_s="2000"),
        item(expires_s=2000.5),
    ],
    ids=lambda content: content[:40],
)
def test_a_damaged_file_is_named_and_admits_nobody(tmp_path: Path, content: str) -> None:
    with pytest.raises(IdentityError, match="not a valid API token file"):
        ApiTokens.from_json(content)
    path = tmp_path / "api-tokens.json"
    write(path, content)
    assert TokenFile(path).authenticate(SECRET, 0) is None


def test_the_file_is_followed(tmp_path: Path) -> None:
    path = tmp_path / "api-tokens.json"
    tokens = TokenFile(path)
    assert tokens.authenticate(SECRET, 0) is None  # Not there yet.
    write(path, ApiTokens([GOOD]).to_json())
    assert tokens.authenticate(SECRET, 0) == GOOD
    assert tokens.authenticate(SECRET, 2_000) is None
    path.write_bytes(b"\xff\xfe\x00")
    assert tokens.authenticate(SECRET, 0) is None
    replacement = tmp_path / "new"
    write(replacement, ApiTokens([GOOD]).to_json())
    replacement.replace(path)
    assert tokens.authenticate(SECRET, 0) == GOOD
    path.unlink()
    assert tokens.authenticate(SECRET, 0) is None


def test_an_unchanged_file_is_read_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "api-tokens.json"
    write(path, ApiTokens([GOOD]).to_json())
    reads: list[Path] = []
    real = files.read_private
    monkeypatch.setattr(files, "read_private", lambda path: reads.append(path) or real(path))
    tokens = TokenFile(path)
    for _ in range(10):
        assert tokens.authenticate(SECRET, 0) == GOOD
    assert reads == [path]
    stat = path.stat()
    os.utime(path, ns=(stat.st_atime_ns, stat.st_mtime_ns + 1))
    assert tokens.authenticate(SECRET, 0) == GOOD
    assert reads == [path, path]


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o660])
def test_a_file_that_others_can_use_admits_nobody_as_at_the_start(
    tmp_path: Path, mode: int
) -> None:
    path = tmp_path / "api-tokens.json"
    write(path, ApiTokens([GOOD]).to_json())
    tokens = TokenFile(path)
    assert tokens.authenticate(SECRET, 0) == GOOD
    path.chmod(mode)
    with capture_logs() as lines:
        for _ in range(10):
            assert tokens.authenticate(SECRET, 0) is None
    (line,) = lines  # And not one for each request.
    assert str(path) in line["error"]
    path.chmod(0o600)
    assert tokens.authenticate(SECRET, 0) == GOOD


def test_a_reload_reads_it_whatever_its_times_say(tmp_path: Path) -> None:
    path = tmp_path / "api-tokens.json"
    write(path, ApiTokens([GOOD]).to_json())
    tokens = TokenFile(path)
    assert tokens.authenticate(SECRET, 0) == GOOD
    tokens._tokens = ApiTokens(())
    assert tokens.authenticate(SECRET, 0) is None
    tokens.reload()
    assert tokens.authenticate(SECRET, 0) == GOOD


def write(path: Path, content: str) -> None:
    path.touch(mode=0o600)
    path.write_text(content)


async def test_taking_a_token_out_of_the_file_revokes_it(tmp_path: Path) -> None:
    path = tmp_path / "api-tokens.json"
    secret = new_secret()
    token = ApiToken.of_secret(secret, name="ci", scope=Scope.READ)
    write(path, ApiTokens([token]).to_json())
    async with running_api() as api:
        api.clock.tokens = TokenFile(path)  # type: ignore[assignment]  # same method
        headers = {"authorization": f"Bearer {secret}"}
        assert (await api.client.get(NODES, headers=headers)).status_code == 200
        path.write_text(ApiTokens([]).to_json())
        assert problem(await api.client.get(NODES, headers=headers), 401) == "not_authenticated"


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ('{"version": 2, "tokens": []}', "its version is not 1"),
        (f'{{"version": 1, "tokens": {[0] * 257}}}', "it has more than 256 tokens"),
        ('{"version": 1, "tokens": [{}]}', "expected JSON with version and tokens"),
    ],
    ids=["version", "count", "token"],
)
def test_the_error_says_what_is_wrong_with_the_file(text: str, why: str) -> None:
    with pytest.raises(IdentityError, match=f"^not a valid API token file: {why}"):
        ApiTokens.from_json(text)

"""The list of servers beside a worker's identity."""

import json
from pathlib import Path

import pytest

from zlayer_native.enrollment.registrar import SubprocessRegistrar
from zlayer_native.enrollment.server_list import ServerList
from zlayer_native.system.files import private_files as files


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    folder = tmp_path / "identity"
    files.make_private_dir(folder)
    return folder


def test_the_server_list_is_private_and_holds_the_last_save(folder: Path):
    servers = ServerList(folder)
    assert servers.read() == []
    servers.save(["a:1"])
    servers.save(["b:1", "[fd00::1]:1"])
    assert ServerList(folder).read() == ["b:1", "[fd00::1]:1"]
    assert (folder / "servers.json").stat().st_mode & 0o777 == 0o600
    assert [path.name for path in folder.iterdir()] == ["servers.json"]


@pytest.mark.parametrize(
    "content",
    ["", "{", "[]", "{}", '{"servers": 3}', '{"servers": [3]}', '{"servers": ["a"]}', "\x00"],
)
def test_a_damaged_server_list_reads_as_empty(
    folder: Path, content: str, caplog: pytest.LogCaptureFixture
):
    files.write_private(folder / "servers.json", content.encode())
    assert ServerList(folder).read() == []
    assert "can't be read" in caplog.text


def test_a_failed_save_is_only_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture):
    ServerList(tmp_path / "gone").save(["a:1"])
    assert "can't be saved" in caplog.text


def test_configured_servers_come_first_and_each_once(folder: Path):
    servers = ServerList(folder)
    assert servers.with_configured(["c:1", "a:1"]) == ["c:1", "a:1"]
    servers.save(["a:1", "b:1"])
    assert servers.with_configured(["c:1", "a:1"]) == ["c:1", "a:1", "b:1"]


async def test_certificates_are_renewed_with_the_servers_known_by_then(
    folder: Path, monkeypatch: pytest.MonkeyPatch
):
    asked: list[list[str]] = []

    async def record(request: dict[str, object], _: object) -> dict[str, object]:
        asked.append(json.loads(json.dumps(request["servers"])))
        return {"labels": {}, "identity": {}}

    monkeypatch.setattr("zlayer_native.enrollment.registrar.run_enroll_subprocess", record)
    monkeypatch.setattr("zlayer_native.enrollment.registrar.Identity.of_json", lambda _: None)
    registrar = SubprocessRegistrar(("c:1",), folder)
    await registrar.enrol("token", {}, None, lambda _: None)
    ServerList(folder).save(["a:1"])
    await registrar.renew(None, lambda _: None)
    assert asked == [["c:1"], ["c:1", "a:1"]]

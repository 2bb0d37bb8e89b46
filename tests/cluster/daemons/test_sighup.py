"""SIGHUP reloads; it ends neither a server nor a worker."""

import json
import os
import signal
import ssl
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.harness import Process, cluster, eventually
from tests.patience import PATIENCE
from tests.ports import free_port
from tests.unit.cli.certificates import self_signed
from zlayer_native.api import ApiTokens, Scope, new_secret
from zlayer_native.api.security.auth import ApiToken

pytestmark = pytest.mark.cluster


@pytest.mark.timeout(300)
def test_server_and_worker_survive_sighup_and_reload_changed_files(tmp_path: Path) -> None:
    with cluster(tmp_path) as running:
        server = running.server or running.start_server()
        worker = running.start_worker("a", running.token())
        running.wait_states({"a": "Ready"}, within=60)

        secret = new_secret()
        tokens = ApiTokens([ApiToken.of_secret(secret, name="new", scope=Scope.READ)])
        (running.data / "api-tokens.json").write_text(tokens.to_json())
        config = running.root / "server.json"
        config.write_text(json.dumps({**json.loads(config.read_text()), "log": {"level": "debug"}}))
        for process in (server, worker):
            process.signal(signal.SIGHUP)
        reloaded(server, "debug")
        reloaded(worker, "info")

        config.write_text("{")  # What can't be read changes nothing.
        server.signal(signal.SIGHUP)
        eventually(
            lambda: "the configuration was not reloaded" in server.text(), within=60, what="told"
        )
        assert server.popen.poll() is None
        assert worker.popen.poll() is None
        headers = {"Authorization": f"Bearer {secret}"}
        answer = httpx.get(f"{running.url}/api/v1/cluster/nodes", headers=headers, timeout=PATIENCE)
        assert [node["state"] for node in answer.json()["items"]] == ["Ready"]


def reloaded(process: Process, level: str) -> None:
    def said() -> bool:
        lines = [line for line in process.text().splitlines() if '"reloaded"' in line]
        return any(json.loads(line)["log_level"] == level for line in lines)

    eventually(said, within=60, what=f"it took over the level {level}")


def daemon(config: Path) -> Process:
    """A single node with this configuration, once it is up."""
    process = Process(["server", "-c", str(config)], config.with_name("log"))
    try:
        if config.is_fifo():
            config.write_text(json.dumps(document(config.parent, log={"level": "debug"})))
        eventually(lambda: "the server is up" in process.text(), within=60, what="it is up")
    except BaseException:
        process.close()
        raise
    return process


def document(folder: Path, **blocks: Any) -> dict[str, Any]:
    http = {"bind": f"127.0.0.1:{free_port()}", **blocks.pop("http", {})}
    data = str(folder / "data")
    return {"data_dir": data, "http": http, "cluster": {"mode": "single-node"}, **blocks}


@pytest.mark.timeout(300)
def test_sighup_loads_a_new_tls_certificate_and_names_the_keys_that_need_a_restart(
    tmp_path: Path,
) -> None:
    pairs = [self_signed(tmp_path, name) for name in ("old", "new")]
    https = [dict(zip(("cert_file", "key_file"), map(str, pair), strict=True)) for pair in pairs]
    config = tmp_path / "server.json"
    started = document(tmp_path, http=https[0])
    config.write_text(json.dumps(started))
    address = started["http"]["bind"]
    process = daemon(config)
    try:
        changed = {**started, "name": "other", "http": {**https[1], "bind": "127.0.0.1:1"}}
        config.write_text(json.dumps(changed))
        process.signal(signal.SIGHUP)
        told = "these keys have changed, and take effect after a restart"
        eventually(lambda: told in process.text(), within=60, what="it says what waits")
        (line,) = [line for line in process.text().splitlines() if told in line]
        assert json.loads(line)["keys"] == ["http.bind", "name"]
        host, _, port = address.partition(":")
        served = ssl.get_server_certificate((host, int(port)))
        assert served.split() == pairs[1][0].read_text().split()
    finally:
        process.close()


@pytest.mark.timeout(300)
def test_sighup_keeps_a_configuration_that_was_read_from_a_pipe(tmp_path: Path) -> None:
    config = tmp_path / "pipe"
    os.mkfifo(config)
    process = daemon(config)
    try:
        process.signal(signal.SIGHUP)
        reloaded(process, "debug")
    finally:
        process.close()

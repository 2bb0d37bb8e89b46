"""Daemons restart after their data folder's modes change, as with Kubernetes' `fsGroup`."""

import json
import stat
import tempfile
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.cluster.membership.growing import Growing
from tests.cluster.support.servers import OneServer, Servers
from tests.harness import Process, cluster, end_guards, eventually, guards
from tests.patience import PATIENCE
from tests.ports import free_port

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: Leaves in its folder what no state of a daemon may look like.
_UNTIDY = "umask 0; ln -sf /nowhere link; touch open; exec sleep 1000"


def give_to_group(folder: Path) -> None:
    """Give the group rights to everything, as a mount with `fsGroup` does."""
    for path in (folder, *folder.rglob("*")):
        if not path.is_symlink():
            path.chmod(stat.S_IMODE(path.stat().st_mode) | (0o2070 if path.is_dir() else 0o060))


async def test_a_server_worker_and_client_restart_after_their_file_modes_change(
    tmp_path: Path,
) -> None:
    with cluster(tmp_path) as running:
        assert running.server is not None
        token = running.token(args=["--role", "client", "--allow", "kv:rw:"])
        servers = [f"127.0.0.1:{running.worker_port}"]
        async with zl.Client(servers=servers, token_file=token, data_dir=running.data) as client:
            await client.values.put("k", "v")
        worker = running.start_worker("a", running.token())
        running.wait_states({"a": "Ready"}, within=PATIENCE)
        assert worker.terminate() == 0
        assert running.server.terminate() == 0

        give_to_group(running.data)
        give_to_group(tmp_path / "a")
        running.start_server()
        # Its standard input is empty, and no token is needed.
        running.start_worker("a", Path("-"))
        running.wait_states({"a": "Ready"}, within=PATIENCE)
        async with zl.Client(servers=servers, data_dir=running.data) as client:
            assert await client.values.get("k") is not None
        assert list(running.nodes()) == ["a"], "the same node"


def test_a_joined_server_restarts_and_raft_recover_works_after_file_modes_change(
    tmp_path: Path,
) -> None:
    growing = Growing(tmp_path)
    try:
        first = growing.start()
        growing.join(1)
        growing.wait_voters(first, [1, 2])
        second = growing.servers[1]
        second.kill()
        give_to_group(second.data)
        growing.run(second)

        first.kill()
        second.kill()
        give_to_group(first.data)
        recover = ("raft", "recover", "--data-dir", str(first.data))
        done = first.cli(*recover, "--yes-i-lose-what-others-have")
        assert done.returncode == 0, done.stderr
        growing.run(first)
        growing.wait_voters(first, [1])
    finally:
        growing.close()


def test_a_server_warns_when_its_data_folder_is_on_tmpfs(tmp_path: Path) -> None:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
        args = ["server", "--data-dir", memory, "--set", "cluster.mode=single-node"]
        args += ["--http", f"127.0.0.1:{free_port()}"]
        process = Process(args, tmp_path / "log")
        try:
            eventually(lambda: "the server is up" in process.text(), within=PATIENCE, what="up")
            assert "it is in memory (tmpfs), and lost when the machine restarts" in process.text()
            assert process.terminate() == 0
        finally:
            process.close()


def test_a_server_that_ran_replicas_restarts_and_restores_its_folder_modes(tmp_path: Path) -> None:
    class Alone(Servers):
        def cluster_block(self, server: OneServer) -> dict[str, Any]:
            return {"mode": "single-node"}

    alone = Alone(tmp_path, 1)
    try:
        server = alone.form()
        declared = tmp_path / "service.json"
        declared.write_text(json.dumps({"name": "work", "exec": ["sh", "-c", _UNTIDY]}))
        done = server.cli("service", "apply", "-f", str(declared), "--wait", "--timeout", "60s")
        assert done.returncode == 0, done.stderr
        assert server.process is not None
        assert server.process.terminate() == 0
        assert guards(tmp_path) == []

        give_to_group(server.data)
        server.data.chmod(0o2775)
        alone.restart(server)
        assert stat.S_IMODE((server.data / "services").stat().st_mode) == 0o700
        assert stat.S_IMODE(server.data.stat().st_mode) == 0o700
    finally:
        alone.close()
        end_guards(tmp_path)

"""Every call works in a guest, and a process that can't be one gets a clear error."""

import asyncio
import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.clusters import configs
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ports import free_port
from zlayer_native import blocking
from zlayer_native._bridge.server import Server

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize(
    ("mode", "folder"),
    [("single-node", "long" * 30), ("worker-tier", "a")],
    ids=["long-path", "tier"],
)
async def test_a_guest_has_all_calls_and_keeps_them_when_it_takes_over(mode, folder, tmp_path):
    (config,) = configs(mode, tmp_path / folder)
    async with zl.Cluster.open(config) as first, zl.Cluster.open(config, timeout=PATIENCE) as guest:
        await guest.wait_ready(PATIENCE)
        # These two calls wait only a second for the server.
        leader = eventually(guest.leader, within=PATIENCE, what="the guest knows the leader")
        assert (guest.mode, guest.node_id, leader) == (mode, 1, first.leader())
        eventually(guest.is_leader, within=PATIENCE, what="the folder's server leads")
        await guest.secrets.put("password", "1")
        await guest.api_tokens.create("ci", scope="read")
        assert [secret.name for secret in await first.secrets.list()] == ["password"]
        assert await guest.raft.peers() is not None
        with pytest.raises(zl.ServiceNotFound):
            await guest.services.scale("missing", by=1)
        assert await anext(guest.events(follow=True))
        _, node_events = await guest.watch_nodes()
        await node_events.aclose()

        changes = guest.values.watch("conf/")
        await guest.values.put("alive", "1", bound=True)
        await first.values.put("conf/a", "1")
        assert (await anext(changes)).key == "conf/a"
        async with guest.lock("held", ttl=60) as lock:
            with pytest.raises(zl.LockTimeout):
                await first.lock("held", wait=0).acquire()
            await first.close()
            await guest.values.put("conf/b", "2")
            assert (await guest.lock_holder("held")).fence == lock.fence
        assert (await anext(changes)).key == "conf/b"
        assert await guest.values.get("alive") is not None
        assert "ci" in [token.name for token in await guest.api_tokens.list()]
    with pytest.raises(zl.Closed):
        await guest.nodes()
    assert not [*(config.data_dir / "run").glob("guests*")]


async def test_a_folder_in_place_of_a_configuration_names_the_keyword(tmp_path):
    with pytest.raises(zl.ConfigError, match=f"is a folder.* pass data_dir='{tmp_path}'"):
        await zl.Cluster.open(tmp_path)


async def test_a_release_ignores_another_clusters_lock_of_the_same_name(data, tmp_path):
    async with (
        zl.Cluster.open(data_dir=data) as first,
        zl.Cluster.open(data_dir=tmp_path / "second") as second,
        first.lock("report") as held,
    ):
        await second.lock("report").release()
        assert (await first.lock_holder("report")).fence == held.fence


async def test_a_contradiction_names_its_key(data):
    async with zl.Cluster.open({"data_dir": data, "name": "first"}):
        with pytest.raises(zl.ConfigError, match=r"name: got 'second'.* has 'first'"):
            await zl.Cluster.open({"data_dir": data, "name": "second"})
        with pytest.raises(zl.ConfigError, match=r"cluster\.mode: got 'raft'"):
            await zl.Cluster.open(data_dir=data, peers={1: "127.0.0.1"})
        with pytest.raises(zl.ConfigError, match="serve_api: got True"):
            await zl.Cluster.open(data_dir=data, serve_api=True)
        async with zl.Cluster.open(data_dir=data) as guest:
            await guest.values.put("a", "1")


async def test_a_guest_takes_over_with_the_configuration_that_was_running(data):
    bind = f"127.0.0.1:{free_port()}"
    config = {"data_dir": data, "name": "first", "http": {"bind": bind}}
    async with zl.Cluster.open(config, serve_api=True) as first:
        await first.wait_ready(PATIENCE)
        async with zl.Cluster.open(data_dir=data) as guest:
            await first.close()
            assert (await guest.ui_link()).startswith(f"http://{bind}/ui/")
            async with zl.connect(bind, token_file=data / "admin.token") as remote:
                await remote.values.put("a", "1")
            async with zl.Cluster.open(config) as third:
                assert (await third.values.get("a")).value == b"1"


async def test_a_server_without_sockets_runs_alone(data, monkeypatch):
    def refuse(*_):
        raise OSError(95, "Operation not supported")

    monkeypatch.setattr(Server, "admit_guests", refuse)
    async with zl.Cluster.open(data_dir=data) as first:
        await first.values.put("a", "1")
        with pytest.raises(zl.CoreError, match="put data_dir on a file system that has sockets"):
            await zl.Cluster.open(data_dir=data)


async def test_a_file_system_without_locks_is_refused(data, monkeypatch):
    def refuse(*_):
        raise OSError(37, "No locks available")

    monkeypatch.setattr("zlayer_native.node.folder.shared_folder.set_lock", refuse)
    with pytest.raises(zl.IdentityError, match="on a file system that has locks"):
        await zl.Cluster.open(data_dir=data)
    assert [path.name for path in data.iterdir()] == ["run"]


async def test_a_server_of_another_version_is_named(data):
    async with zl.Cluster.open(data_dir=data):
        record = data / "run/serving.json"
        record.write_text(json.dumps({"format": 2, "pid": 7, "version": "9.0.0"}))
        with pytest.raises(zl.NotSupported, match=r"process 7 .* zlayer-native 9\.0\.0"):
            await zl.Cluster.open(data_dir=data)


async def test_a_process_that_has_only_the_log_open_is_named(data):
    """As 0.6.0 does."""
    data.mkdir(mode=0o700)
    with (
        zl.RaftLog(data / "control"),
        pytest.raises(zl.CoreError, match="takes no guests") as error,
    ):
        await zl.Cluster.open(data_dir=data)
    assert f"in use by process {os.getpid()}" in str(error.value)
    assert not (data / "cluster").exists()


def test_calls_name_a_serving_process_that_is_stopped(data, program):
    server = program().open(data)
    with blocking.Cluster.open(data_dir=data, timeout=0.3) as guest:
        guest.wait_ready(PATIENCE)
        os.kill(server.pid, signal.SIGSTOP)
        os.waitpid(server.pid, os.WUNTRACED)
        for call in (lambda: guest.values.get("a"), guest.lock("a").acquire):
            with pytest.raises(zl.NoLeader, match=f"process {server.pid} serves"):
                call()
        os.kill(server.pid, signal.SIGCONT)
        guest.values.put("a", "1", timeout=PATIENCE)


def test_guests_wait_for_their_daemon(data):
    command = [sys.executable, "-m", "zlayer_native.cli", "server", "--data-dir", str(data)]
    command += ["--http", "127.0.0.1:0", "--set", "cluster.mode=single-node"]

    @contextlib.contextmanager
    def daemon():
        with subprocess.Popen(command) as process:
            try:
                yield process
            finally:
                process.terminate()

    with contextlib.ExitStack() as exits:
        with daemon() as first:
            asyncio.run(_until_exists(data / "run/guests.sock"))
            guest = exits.enter_context(blocking.Cluster.open(data_dir=data))
            guest.values.put("a", "1")
            assert guest.secrets.list() == []
        newcomer = exits.enter_context(blocking.Cluster.open(data_dir=data))
        for cluster in (guest, newcomer):
            with pytest.raises(zl.NoLeader, match=f"as process {first.pid}: start it again"):
                cluster.values.get("a", timeout=1)
        with daemon():
            assert newcomer.values.get("a", timeout=PATIENCE).value == b"1"


async def _until_exists(path):
    async with asyncio.timeout(PATIENCE):
        while not path.exists():  # noqa: ASYNC110
            await asyncio.sleep(0.05)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to use another account")
def test_another_account_cannot_connect_even_to_an_open_socket(program):
    with tempfile.TemporaryDirectory() as root, blocking.Cluster.open(data_dir=f"{root}/data"):
        stranger, run = program(), Path(root, "data/run")
        stranger.run(f"""
            import socket, zlayer_native.blocking.cluster
            from zlayer_native.system.files import private_files
            def open_folder():
                try:
                    blocking.Cluster.open(data_dir="{root}/data")
                except zl.IdentityError as error:
                    return str(error)
            blocking.Cluster.open(data_dir="{root}/data").close()
            os.setuid(65534)
        """)
        Path(root).chmod(0o755)
        assert "belongs to user 0" in stranger.run("result = open_folder()")
        for path in (run.parent, run, *run.glob("*.sock")):
            path.chmod(0o777)
        for name in ("guests.sock", "guests-api.sock"):
            answer = stranger.run(f"""
                with socket.socket(socket.AF_UNIX) as connection:
                    connection.connect("{run / name}")
                    result = connection.recv(1)
            """)
            assert answer == b""
        with socket.socket(socket.AF_UNIX) as own:
            own.connect(str(run / "guests.sock"))
            assert own.recv(1)

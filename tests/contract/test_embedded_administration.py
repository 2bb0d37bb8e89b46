"""A `Cluster` administers itself in every mode, and leaves the program that embeds it alone."""

import asyncio
import contextlib
import logging
import os
import socket
import subprocess
import sys

import psutil
import pytest

import zlayer_native as zl
from tests.clusters import MODES, configs, running
from tests.patience import PATIENCE
from tests.ports import free_port
from zlayer_native import blocking
from zlayer_native.client.http.client import Api
from zlayer_native.model import backup_frame

pytestmark = pytest.mark.cluster


def served(config):
    return config.model_copy(update={"http": zl.HttpConfig(bind=f"127.0.0.1:{free_port()}")})


def listening_ports():
    connections = [one for one in psutil.net_connections("tcp") if one.pid == os.getpid()]
    return {one.laddr.port for one in connections if one.status == psutil.CONN_LISTEN}


async def create_api_token(cluster, name):
    async with asyncio.timeout(PATIENCE):
        while True:
            # Static nodes refuse tokens until all of them have answered a probe.
            with contextlib.suppress(zl.InvalidRequest):
                return await cluster.api_tokens.create(name, scope="read")
            await asyncio.sleep(0.1)


def test_a_cluster_has_every_method_of_a_connection():
    for cluster, connection in (
        (zl.Cluster, zl.RemoteConnection),
        (blocking.Cluster, blocking.RemoteConnection),
    ):
        missing = {name for name in dir(connection) if name[0] != "_"} - {*dir(cluster), "close"}
        assert not missing


@pytest.mark.parametrize("mode", MODES)
async def test_administration_needs_no_port_and_no_secret_on_disk(mode, tmp_path):
    async with running(mode, tmp_path) as clusters:
        cluster, ports = clusters[-1], listening_ports()
        members = [] if mode == "single-node" else [one.node_id for one in clusters]
        assert [one.id for one in await cluster.raft.peers()] == members
        await create_api_token(cluster, "ci")
        assert "ci" in [token.name for token in await cluster.api_tokens.list()]
        with pytest.raises(zl.TokenExists):
            await cluster.api_tokens.create("ci", scope="read")
        if mode != "static":
            assert (await cluster.projects.create("team")).name == "team"
        assert "ca" in [one.kind for one in await cluster.ca.certificates()]
        assert await cluster.routes.list() == await cluster.clients.list() == []
        assert {server.id for server in await cluster.clock()} >= set(members)
        backup = await cluster.raft.save_snapshot(tmp_path / "backup.zlb")
        assert backup_frame.read_header(backup.path)["cluster_id"] == cluster.authority.cluster_id
        with pytest.raises(zl.NotSupported, match="serve_api=True"):
            await cluster.ui_link()
        assert listening_ports() == ports
    assert not list(tmp_path.rglob("admin.token"))
    with pytest.raises(zl.Closed):
        await cluster.raft.peers()


async def read_administration(cluster):
    return await asyncio.gather(
        cluster.api_tokens.list(),
        cluster.clients.list(),
        cluster.raft.feature_level(),
        cluster.tokens.list(),
    )


async def test_administrative_reads_are_linearizable(tmp_path, monkeypatch):
    reads = []
    get = Api.get

    def recording_get(self, path, query=None, *more, **named):
        reads.append((path, dict(query or {}).get("consistency")))
        return get(self, path, query, *more, **named)

    async with running("worker-tier", tmp_path) as (cluster,):
        token = await cluster.tokens.create()
        monkeypatch.setattr(Api, "get", recording_get)
        await read_administration(cluster)
        assert (await cluster.tokens.get(token.id[:16])).id == token.id
        assert await cluster.tokens.admitted(token.id[:16]) == []
        for by_name in (cluster.clients.remove, cluster.node):
            with pytest.raises(zl.NodeNotFound):
                await by_name("nobody")
        assert {consistency for _, consistency in reads} == {"linearizable"}, reads


async def test_administrative_reads_still_answer_without_a_leader(tmp_path):
    async with running("raft", tmp_path) as (cluster, *others):
        await create_api_token(cluster, "ci")
        await read_administration(cluster)
        for other in others:
            await other.close()
        api_tokens, *_ = await read_administration(cluster)
        assert "ci" in [token.name for token in api_tokens]


async def test_an_embedded_worker_tier_admits_a_client_and_rotates_its_ca(tmp_path):
    async with running("worker-tier", tmp_path) as (cluster,):
        token = await cluster.tokens.create(role="client", allow=["kv:rw:app/"])
        (tmp_path / "token").write_text(token.token)
        options = {"token_file": tmp_path / "token", "data_dir": tmp_path / "client"}
        async with zl.Client(servers=token.join_addresses, **options) as client:
            await client.values.put("app/a", "1")
        await cluster.clients.remove(client.node_id)
        before = await cluster.ca.status()
        await cluster.ca.rotate(spread=0)
        assert (await cluster.ca.wait(PATIENCE)).signing != before.signing


async def test_a_backup_of_many_chunks_is_whole_and_a_failed_one_leaves_nothing(tmp_path):
    async with running("single-node", tmp_path) as (cluster,):
        await cluster.values.put_many({f"key/{n}": os.urandom(30_000) for n in range(64)})
        backup = await cluster.raft.save_snapshot(tmp_path / "backup.zlb")
        assert backup.size_bytes > 64 * 30_000
        with pytest.raises(zl.ConfigError, match="missing"):
            await cluster.raft.save_snapshot(tmp_path / "missing/backup.zlb")
    assert not list(tmp_path.glob("*/run/backup-*"))


async def test_closing_ends_a_call_that_waits_for_a_leader(tmp_path):
    tasks = asyncio.all_tasks()
    async with zl.Cluster.open(configs("raft", tmp_path)[0]) as cluster:
        await cluster.ca.certificates()  # This read needs no leader.
        call = asyncio.create_task(cluster.raft.add(4, raft_addr="127.0.0.1:1", api_addr="a:1"))
        await cluster.ca.certificates()  # Its request starts after that of the call.
    with pytest.raises(zl.Closed):
        await call
    assert asyncio.all_tasks() == tasks


@pytest.mark.parametrize("mode", MODES)
async def test_the_served_api_takes_the_admin_secret_and_ends_with_the_cluster(mode, tmp_path):
    config, ports = served(configs(mode, tmp_path)[0]), listening_ports()
    secret = config.data_dir / "admin.token"
    async with zl.Cluster.open(config, serve_api=True) as cluster:
        async with zl.connect(config.http.bind, token_file=secret) as remote:
            while True:  # Read again if the new cluster's level has risen in between.
                before = await cluster.raft.feature_level()
                over_http = await remote.raft.feature_level()
                if await cluster.raft.feature_level() == before:
                    break
            assert over_http == before
        with pytest.raises(zl.ApiError, match="valid bearer token"):
            await zl.connect(config.http.bind, token="zlat_wrong")
    assert listening_ports() == ports
    assert not (config.data_dir / "run/server.json").exists()


async def test_a_taken_api_port_fails_the_opening_and_leaves_the_folder_usable(tmp_path):
    config = served(configs("single-node", tmp_path)[0])
    with socket.create_server(("127.0.0.1", int(config.http.bind.rpartition(":")[2]))):
        with pytest.raises(zl.ConfigError, match=r"http\.bind: can't listen"):
            await zl.Cluster.open(config, serve_api=True)
        async with zl.Cluster.open(config) as cluster:
            await cluster.values.put("a", "1")


@pytest.mark.parametrize(
    ("serve_api", "ignored"), [(False, ["log.level", "http.bind"]), (True, ["log.level"])]
)
async def test_each_ignored_setting_is_named(serve_api, ignored, tmp_path, caplog):
    file = tmp_path / "node.yaml"
    file.write_text(
        f"data_dir: {tmp_path}/data\nlog: {{level: debug, format: auto}}\n"
        f"http: {{bind: '127.0.0.1:{free_port()}'}}\nbackups: {{keep: 3}}\n"
    )
    with caplog.at_level(logging.WARNING, "zlayer_native.cluster"):
        async with zl.Cluster.open(file, serve_api=serve_api):
            pass
    lines = [line for line in caplog.messages if "ignored" in line]
    assert [line.split(": ")[1] for line in lines] == ignored
    assert lines[0].startswith(f"{file}:2")


_HOST_PROGRAM = """
import logging, socket, sys, time
from zlayer_native import blocking

access = logging.getLogger("uvicorn.access")
access.addHandler(handler := logging.StreamHandler())
access.setLevel(logging.INFO)
config = {
    "data_dir": "data",
    "http": {"bind": f"127.0.0.1:{sys.argv[1]}"},
    "log": {"level": "debug"},
    "backups": {"dir": "missing/backups"},
}
with blocking.Cluster.open(config, serve_api=True) as cluster:
    for request in (b"GET /health HTTP/1.1\\r\\nHost: a\\r\\n\\r\\n", b"no HTTP\\r\\n\\r\\n"):
        with socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as caller:
            caller.sendall(request)
            assert caller.recv(100).startswith(b"HTTP/1.1")
    while "backup" not in repr(cluster.health().verdict):
        time.sleep(0.1)
    cluster.set_log_level("debug")
    assert logging.getLogger("zlayer_native").level == logging.DEBUG
assert (access.handlers, access.propagate) == ([handler], True)
assert logging.getLogger().level == logging.WARNING
"""


def test_a_served_api_prints_nothing_and_changes_no_logger_of_the_program(tmp_path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(name := f"\0zlayer-test-{os.getpid()}")
        systemd.setblocking(False)
        done = subprocess.run(
            [sys.executable, "-c", _HOST_PROGRAM, str(free_port())],
            cwd=tmp_path,
            env=os.environ | {"NOTIFY_SOCKET": f"@{name[1:]}"},
            capture_output=True,
            text=True,
            timeout=PATIENCE,
        )
        assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
        with pytest.raises(BlockingIOError):
            systemd.recv(100)

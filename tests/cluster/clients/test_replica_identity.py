"""The key `allow`: a replica's own identity, from its start to its end."""

import asyncio
import json
import shutil
import signal
import sys
from contextlib import closing
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.membership.growing import Growing
from tests.cluster.membership.voters import Voters
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import end_guards, eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

#: Reports its folder, and answers each file `ask` over the one client that it opened at its start.
PROGRAM = """
import os, pathlib, sys, time
import zlayer_native as zl
here = pathlib.Path(sys.argv[1])
with zl.blocking.Client() as client:
    (here / "new").write_text(os.environ["REPLICA_IDENTITY"])
    (here / "new").rename(here / "folder")
    while True:
        try:
            if (here / "ask").exists() and client.nodes():
                (here / "ask").unlink()
        except zl.NoLeader:
            pass
        time.sleep(0.05)
"""


def service(root, *allow):
    return {
        "name": "app",
        "exec": [sys.executable, "-c", PROGRAM, str(root)],
        "allow": ["nodes:read", *allow],
        "restart": {"on": "never"},
    }


def folder_of_replica(root):
    eventually((root / "folder").exists, within=PATIENCE, what="the replica has a client")
    return Path((root / "folder").read_text())


def ask(root):
    (root / "ask").touch()
    eventually(lambda: not (root / "ask").exists(), within=PATIENCE, what="the replica's answer")


def run(server, *args):
    done = server.cli(*map(str, args))
    assert done.returncode == 0, done.stderr
    return done.stdout


def apply(server, root, *allow):
    (root / "app.json").write_text(json.dumps(service(root, *allow)))
    return server.cli("service", "apply", "-f", str(root / "app.json"))


async def test_a_replica_has_exactly_its_grants_until_it_ends(tmp_path, monkeypatch):
    config = tmp_path / "node.json"
    config.write_text(json.dumps({"data_dir": str(tmp_path / "data")}))
    (tmp_path / "app.json").write_text(json.dumps(service(tmp_path, "kv:rw:app/", "lock:app/")))
    try:
        async with zl.Cluster.open(config) as cluster:
            await cluster.wait_ready(timeout=PATIENCE)
            await cluster.services.apply(tmp_path / "app.json")
            folder = await asyncio.to_thread(folder_of_replica, tmp_path)
            await asyncio.to_thread(ask, tmp_path)
            # A copy outlives the replica, as a process that it left behind might.
            monkeypatch.setenv("REPLICA_IDENTITY", str(shutil.copytree(folder, tmp_path / "copy")))
            async with zl.Client() as client:
                await client.values.put("app/a", "1")
                with pytest.raises(zl.NotGranted, match="kv:rw:other: add it to `allow`"):
                    await client.values.put("other", "1")
                with pytest.raises(zl.NotGranted):
                    await client.lock(f"session/{client.node_id}/a").acquire()
                with pytest.raises(zl.Refused, match="fence"):
                    await client._core.replica_material(int(folder.name), "identity")
                await client.lock("app/a", ttl=5).acquire()
                _, events = await client.watch_nodes()

                await cluster.services.remove("app")
                with pytest.raises(zl.WorkerRemoved, match="this replica has ended"):
                    async with asyncio.timeout(PATIENCE):
                        _ = [event async for event in events]
                with pytest.raises(zl.WorkerRemoved):
                    await client.values.get("app/a")
                with pytest.raises(zl.WorkerRemoved):
                    await client.lock(f"session/{client.node_id}-{folder.name}/a").acquire()
                async with cluster.lock("app/a", wait=PATIENCE):
                    pass
        assert not folder.exists()
    finally:
        end_guards(tmp_path)


@pytest.mark.slow
def test_the_identity_survives_a_ca_rotation_a_worker_restart_and_a_new_leader(tmp_path):
    with closing(Growing(tmp_path)) as growing:
        try:
            first = growing.start()
            token = tmp_path / "worker.token"
            token.write_text(run(first, "token", "create", "-q"))
            worker = growing.worker("w", token)
            assert apply(first, tmp_path).returncode == 0
            file = folder_of_replica(tmp_path) / "identity.json"
            ask(tmp_path)

            before = file.read_text()
            worker.popen.send_signal(signal.SIGKILL)
            worker.popen.wait()
            ask(tmp_path)
            growing.worker("w", token)
            eventually(lambda: file.read_text() != before, within=PATIENCE, what="a renewal")

            run(first, "ca", "rotate", "--spread", "0", "--wait", "3m")
            # The second server only knows the new CA.
            growing.join(1)
            growing.wait_voters(first, [1, 2])
            log, second = tmp_path / "w.log", growing.servers[1].workers
            eventually(lambda: second in log.read_text(), within=PATIENCE, what="the worker knows")
            first.client.post("/api/v1/raft/leader", json={"to": 2}).raise_for_status()
            run(growing.servers[1], "raft", "remove", "1", "-y")
            first.kill()
            ask(tmp_path)
        finally:
            end_guards(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("mode", [Voters, StaticNodes])
def test_the_identity_of_a_replica_on_a_server_survives_the_servers_restart(tmp_path, mode):
    with closing(mode(tmp_path, 1)) as cluster:
        try:
            cluster.form()
            (server,) = cluster.all
            if mode is StaticNodes:
                cluster.wait_ready()
                assert "remove lock:a, or use mode raft" in apply(server, tmp_path, "lock:a").stderr
            assert apply(server, tmp_path).returncode == 0
            folder_of_replica(tmp_path)
            ask(tmp_path)
            server.kill()
            cluster.start(server)
            ask(tmp_path)
        finally:
            end_guards(tmp_path)

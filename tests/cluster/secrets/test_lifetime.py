"""Secrets and artifacts survive rotations, new servers and restores, and work in each mode."""

import asyncio
import json
import shutil
from contextlib import closing
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.artifacts.shipping import wait_copies
from tests.cluster.membership.growing import Growing
from tests.cluster.membership.voters import Voters
from tests.cluster.secrets.using import App, put, remove
from tests.cluster.support.servers import OneServer, Servers
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import end_guards, eventually
from tests.patience import PATIENCE
from zlayer_native.model.packing.packing import pack

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

PASSWORD, KEY = b"correct horse", b"\0\xffkey"


def run(server: OneServer, *args: object) -> str:
    done = server.cli(*map(str, args))
    assert done.returncode == 0, done.stderr
    return done.stdout


def new_worker(growing: Growing, server: OneServer, name: str) -> None:
    """Starts a worker with an empty cache, and ends all others with their replicas."""
    for process in growing.processes:
        if "worker" in process.popen.args:
            process.close()
    end_guards(growing.root)
    for link in growing.root.glob("*/worker/services/work/files"):
        shutil.rmtree(link.resolve(), ignore_errors=True)
    for node in server.get("/api/v1/cluster/nodes")["items"]:
        server.client.delete(f"/api/v1/cluster/nodes/{node['id']}").raise_for_status()
    token = growing.root / f"{name}.token"
    token.write_text(run(server, "token", "create", "-q"))
    growing.worker(name, token)


def lose(server: OneServer) -> None:
    server.kill()
    server.close()
    shutil.rmtree(server.data)


@pytest.mark.slow
def test_secrets_survive_a_rotation_new_servers_and_both_kinds_of_restore(tmp_path: Path) -> None:
    app = App(tmp_path)
    backup, keys, kept = tmp_path / "backup.zlb", tmp_path / "keys", tmp_path / "artifacts"
    passphrase = tmp_path / "passphrase"
    passphrase.write_text("a long enough passphrase for the keys")
    passphrase.chmod(0o600)
    with closing(Growing(tmp_path)) as growing, pytest.MonkeyPatch.context() as patch:
        patch.setenv("ZLAYER_CA__PASSPHRASE_FILE", str(passphrase))
        try:
            first = growing.start()
            assert b"ENCRYPTED" in (first.data / "cluster/token.key").read_bytes()
            put(first.client, "db", PASSWORD)
            put(first.client, "key", KEY)
            run(first, "service", "apply", "-f", app.file)

            old_ca = first.get("/api/v1/cluster/ca")["certificates"]
            run(first, "ca", "rotate", "--spread", "0")

            def is_rotated() -> bool:
                found = first.get("/api/v1/cluster/ca")
                return found["rotation"] is None and len(found["certificates"]) == 1

            eventually(is_rotated, within=PATIENCE, what="one CA is left")
            assert first.get("/api/v1/cluster/ca")["certificates"] != old_ca
            new_worker(growing, first, "after-rotation")
            app.next_replica(PASSWORD, KEY)

            growing.join(1)
            growing.wait_voters(first, [1, 2])
            server = growing.servers[1]
            wait_copies([server], pack(app.source / "app"))
            shutil.rmtree(app.source)
            first.client.post("/api/v1/raft/leader", json={"to": 2}).raise_for_status()
            run(server, "raft", "remove", "1", "-y")
            lose(growing.servers.pop(0))
            new_worker(growing, server, "after-replacement")
            app.next_replica(PASSWORD, KEY)

            run(server, "raft", "snapshot", "save", backup, "--artifacts", kept)
            shutil.copytree(server.data / "cluster", keys)
            restore = ["raft", "snapshot", "restore", backup, "--artifacts", kept]
            restore += ["--data-dir", server.data]
            lose(server)
            server.data.mkdir(mode=0o700)
            shutil.copytree(keys, server.data / "cluster")
            run(server, *restore, "--same-cluster", "--even-if-reachable")
            growing.run(server)
            new_worker(growing, server, "in-the-same-cluster")
            app.next_replica(PASSWORD, KEY)

            lose(server)
            assert "--keys" in server.cli(*map(str, restore)).stderr
            assert not server.data.exists()
            run(server, *restore, "--keys", keys)
            growing.run(server)
            new_worker(growing, server, "in-a-new-cluster")
            app.next_replica(PASSWORD, KEY)

            lose(server)
            run(server, *restore, "--without-secrets")
            growing.run(server)
            new_worker(growing, server, "without-the-keys")
            assert "put them again: db, key" in server.cli("secret", "ls").stderr
            eventually(
                lambda: "zlayerd secret put db" in json.dumps(server.get("/api/v1/services/app")),
                within=PATIENCE,
                what="the replica says what it waits for",
            )
            put(server.client, "db", PASSWORD)
            put(server.client, "key", KEY)
            remove(server.client, app.next_replica(PASSWORD, KEY)[1])
        finally:
            end_guards(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("mode", [Voters, StaticNodes])
def test_every_node_gets_a_changed_secret(tmp_path: Path, mode: type[Servers]) -> None:
    app = App(tmp_path, kind="per_node")
    with closing(mode(tmp_path, 2)) as cluster:
        cluster.form()
        if isinstance(cluster, StaticNodes):
            cluster.wait_ready()
        follower = cluster.follower()
        put(follower.client, "db", PASSWORD)
        put(follower.client, "key", KEY)
        run(follower, "service", "apply", "-f", app.file, "--wait")
        assert put(follower.client, "db", b"changed")["restarted"] == ["app"]
        folders = [app.next_replica(b"changed", KEY)[1] for _ in cluster.all]
        remove(follower.client, folders[0])
        eventually(lambda: not folders[1].exists(), within=PATIENCE, what="both are removed")


@pytest.mark.slow
async def test_a_value_that_breaks_the_service_is_reported_and_can_be_replaced(
    tmp_path: Path,
) -> None:
    update = {"healthy_for": "2s", "order": "stop_first"}
    app = App(tmp_path, update=update, restart={"on": "never"})
    config = tmp_path / "node.json"
    config.write_text(json.dumps({"data_dir": str(tmp_path / "data")}))
    try:
        async with zl.Cluster.open(config) as cluster:
            await cluster.wait_ready(timeout=PATIENCE)
            with pytest.raises(zl.InvalidRequest, match=r"PASSWORD: there is no secret db"):
                await cluster.services.apply(app.file, dry_run=True)
            await cluster.secrets.put("db", PASSWORD.decode())
            await cluster.secrets.put("key", KEY)
            await cluster.services.apply(app.file)
            await cluster.services.wait("app", timeout=PATIENCE)
            await asyncio.to_thread(app.next_replica, PASSWORD, KEY)

            assert await cluster.secrets.put("db", "wrong") == zl.SecretChange(
                "db", 2, True, ("app",)
            )
            with pytest.raises(zl.RolloutFailed, match="app does not start with a new"):
                await cluster.services.wait("app", timeout=PATIENCE)
            await cluster.secrets.put("db", PASSWORD, wait=True, timeout=PATIENCE)
            _, folder = await asyncio.to_thread(app.next_replica, PASSWORD, KEY)
            listed = [(one.name, one.services) for one in await cluster.secrets.list()]
            assert listed == [("db", ("app",)), ("key", ("app",))]
            with pytest.raises(zl.SecretInUse):
                await cluster.secrets.remove("db")
        assert not folder.exists(), "a node that stops removes the files"
    finally:
        end_guards(tmp_path)

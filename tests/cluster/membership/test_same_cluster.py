"""A cluster that has lost all servers is restored from a backup and a copy of its keys."""

import asyncio
import shutil
from pathlib import Path

import pytest

from tests.cluster.membership.growing import Growing, nodes
from tests.cluster.support.servers import OneServer
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.enrollment import client
from zlayer_native.identity.store import IdentityStore

USAGE_OF_CONFIG, REFUSED = 1, 5


def fence(server: OneServer) -> int:
    """Takes a lock for a moment; returns its fence."""
    done = server.cli("lock", "job", "--", "sh", "-c", "echo $ZLAYER_FENCE")
    assert done.returncode == 0, done.stderr
    return int(done.stdout)


def renew(server: OneServer, folder: Path) -> None:
    """Renews the certificate of a worker that is stopped."""
    store = IdentityStore(folder / "worker" / "identity")
    asyncio.run(client.renew([server.workers], store))


@pytest.mark.timeout(300)
def test_workers_reconnect_to_a_cluster_that_is_restored_as_the_same_cluster(
    tmp_path: Path,
) -> None:
    growing = Growing(tmp_path)
    try:
        first = growing.start()
        token = tmp_path / "workers.token"
        token.write_text(first.cli("token", "create", "--uses", "9", "-q").stdout)
        kept, renewed = (growing.worker(name, token) for name in ("kept", "renewed"))
        growing.join(1)
        growing.wait_voters(first, [1, 2])
        both = {"kept": "Ready", "renewed": "Ready"}
        eventually(lambda: nodes(first) == both, within=PATIENCE, what="Ready")
        ids = {item["name"]: item["id"] for item in first.get("/api/v1/cluster/nodes")["items"]}
        keys, backup = tmp_path / "keys", tmp_path / "backup.zlb"
        shutil.copytree(first.data / "cluster", keys)
        assert first.cli("raft", "snapshot", "save", str(backup)).returncode == 0

        # What the backup does not have: a certificate, a node, and a lock's holder.
        renewed.terminate()
        renewed.popen.wait(PATIENCE)
        renew(first, tmp_path / "renewed")
        growing.worker("renewed", token)
        late = growing.worker("late", token)
        eventually(
            lambda: nodes(first) == {**both, "late": "Ready"}, within=PATIENCE, what="all Ready"
        )
        before = fence(first)

        new = tmp_path / "new"
        new.mkdir(mode=0o700)
        restore = ["raft", "snapshot", "restore", str(backup), "--same-cluster"]
        restore += ["--data-dir", str(new)]
        without = first.cli(*restore)
        assert without.returncode == USAGE_OF_CONFIG, without
        assert "holds no keys of a cluster" in without.stderr
        keys.rename(new / "cluster")
        first.kill()
        reached = first.cli(*restore)
        assert reached.returncode == USAGE_OF_CONFIG, reached
        assert "server 2 can be reached" in reached.stderr
        assert not (new / "control").exists()
        growing.servers[1].kill()
        untold = first.cli(*restore)
        assert untold.returncode == USAGE_OF_CONFIG, untold
        assert "can't tell from this machine" in untold.stderr
        done = first.cli(*restore, "--even-if-reachable")
        assert done.returncode == 0, done.stderr
        assert "is not empty" in first.cli(*restore).stderr

        first.close()
        shutil.rmtree(first.data)
        new.rename(first.data)
        growing.run(first)
        eventually(lambda: nodes(first) == both, within=PATIENCE, what="Ready again")
        again = {item["name"]: item["id"] for item in first.get("/api/v1/cluster/nodes")["items"]}
        assert again == ids, "nobody enrolled again"
        assert kept.popen.poll() is None
        assert fence(first) > before

        # One that enrolled since the backup is refused, and told the way out.
        assert late.popen.wait(PATIENCE) == REFUSED, late.text()
        assert "identity away" in late.text()
        assert "start with a new token" in late.text()
        # One that was renewed since then renews again, and the cluster grows as before.
        renew(first, tmp_path / "renewed")
        growing.join(1)
        growing.wait_voters(first, [1, 53])
    finally:
        growing.close()

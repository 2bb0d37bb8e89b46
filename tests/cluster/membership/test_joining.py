"""A cluster grows from one server to five with tokens and shrinks to three, while workers run."""

import base64
import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.membership.growing import Growing, nodes
from tests.cluster.support.servers import OneServer
from tests.folders import files_below
from tests.harness import ZLAYERD, event_kinds, eventually
from tests.patience import PATIENCE


def events(server: OneServer) -> list[dict[str, Any]]:
    return list(server.get("/api/v1/cluster/events", limit=1000)["items"])


def no_key_but_in_its_folder(growing: Growing) -> None:
    """The CA's key is nowhere but in `ca.key`: in no log, no snapshot, no output."""
    pem = (growing.servers[0].data / "cluster" / "ca.key").read_text()
    inner = "".join(line for line in pem.splitlines() if not line.startswith("-")).encode()
    der = base64.b64decode(inner)
    # The scalar itself, which follows the tag and the length of 32 bytes.
    scalar = der[der.index(b"\x04\x20") + 2 :][:32]
    found = []
    for server in growing.servers:
        files = dict(files_below(server.root))
        assert server.data / "cluster" / "ca.key" in files
        for path, content in files.items():
            if scalar in content or inner[64:] in content.replace(b"\n", b""):
                found.append(path.name)
    assert set(found) == {"ca.key"}
    assert len(found) == len(growing.servers)


@pytest.mark.timeout(300)
def test_a_cluster_grows_to_five_servers_and_shrinks_to_three_while_workers_run(
    tmp_path: Path,
) -> None:
    growing = Growing(tmp_path)
    try:
        first = growing.start()
        token = tmp_path / "workers.token"
        token.write_text(first.cli("token", "create", "--uses", "9", "-q").stdout)
        growing.worker("early", token)
        eventually(lambda: nodes(first) == {"early": "Ready"}, within=PATIENCE, what="Ready")

        growing.join(2)
        growing.wait_voters(first, [1, 2, 3])
        late = growing.worker("late", token)
        both = {"early": "Ready", "late": "Ready"}
        eventually(lambda: nodes(first) == both, within=PATIENCE, what="both Ready")

        growing.join(2)
        growing.wait_voters(first, [1, 2, 3, 4, 5])
        assert "5 of 5 reachable, 3 needed" in first.cli("status").stdout

        no_key_but_in_its_folder(growing)
        # Asked through another server; the leader itself may be among them.
        fifth = growing.servers[4]
        for gone in (2, 4):
            removed = fifth.cli("raft", "remove", str(gone), "-y")
            assert removed.returncode == 0, removed.stderr
        growing.wait_voters(fifth, [1, 3, 5])
        # A worker of a removed server may be Suspect on its way to another.
        eventually(lambda: nodes(fifth) == both, within=PATIENCE, what="both still Ready")
        for name in both:
            kinds = event_kinds(events(fifth), name)
            assert "unreachable" not in kinds, kinds
        assert late.popen.poll() is None

        # Who was removed does not come back, and what it was told is clear.
        again = fifth.cli(
            "raft", "add", "2", "--raft", growing.servers[1].raft, "--api", growing.servers[1].http
        )
        assert again.returncode == 1
        assert "its id can't be reused" in again.stderr

        # Each server is one after a restart, too, without a word about who it is.
        third = growing.servers[2]
        third.kill()
        growing.run(third)
        eventually(
            lambda: third.status()["leader"] in (1, 3, 5), within=PATIENCE, what="it follows"
        )
        assert third.status()["node_id"] == 3
    finally:
        growing.close()


def test_a_token_admits_no_more_servers_than_its_number_of_uses(tmp_path: Path) -> None:
    growing = Growing(tmp_path)
    try:
        first = growing.start()
        growing.join(1)
        growing.wait_voters(first, [1, 2])
        # The port for joins is shut while there is nobody to let in.
        assert first.cli("token", "create").returncode == 0
        refused = subprocess.run(
            [
                *ZLAYERD, "server", "--data-dir", str(tmp_path / "more"), "--http", "127.0.0.1:1",
                "--raft", "127.0.0.1:2", "--join", str(tmp_path / "servers-1.token"),
                "--server", first.workers,
            ],
            capture_output=True, text=True, timeout=60, check=False,
            env={**os.environ, "NO_COLOR": "1"},
        )  # fmt: skip
        assert refused.returncode == 5, refused.stderr
        assert "no uses left" in refused.stderr
        assert not (tmp_path / "more" / "cluster" / "ca.key").exists()
        growing.wait_voters(first, [1, 2])
    finally:
        growing.close()


def test_a_new_cluster_restored_from_a_backup_trusts_no_old_identity(tmp_path: Path) -> None:
    growing = Growing(tmp_path)
    try:
        first = growing.start()
        token = tmp_path / "workers.token"
        token.write_text(first.cli("token", "create", "--uses", "9", "-q").stdout)
        worker = growing.worker("w", token)
        eventually(lambda: nodes(first) == {"w": "Ready"}, within=PATIENCE, what="Ready")
        backup = tmp_path / "backup.zlb"
        saved = first.cli("raft", "snapshot", "save", str(backup))
        assert saved.returncode == 0, saved.stderr
        shown = json.loads(
            first.cli("raft", "snapshot", "inspect", str(backup), "-o", "json").stdout
        )
        assert (shown["cluster_id"], shown["nodes"]) == (first.status()["cluster_id"], 1)
        assert first.process is not None
        first.process.terminate()

        new = OneServer(tmp_path, 2)
        restored = first.cli(
            "raft", "snapshot", "restore", str(backup), "--data-dir", str(new.data)
        )
        assert restored.returncode == 0, restored.stderr
        # On the old one's ports, so that the old worker finds it.
        new.http, new.workers, new.raft = first.http, first.workers, first.raft
        first.close()
        growing.servers = [new]
        growing.run(new)
        assert new.status()["cluster_id"] != shown["cluster_id"]
        assert nodes(new) == {"w": "Unreachable"}
        refused = eventually(
            lambda: (
                new.client.get("/metrics").text.count("zlayer_handshakes_failed_total 0.0") == 0
            ),
            within=PATIENCE,
            what="the old worker knocks, and is not let in",
        )
        assert refused
        assert nodes(new) == {"w": "Unreachable"}
        assert worker.popen.poll() is None
        fresh = tmp_path / "fresh.token"
        fresh.write_text(new.cli("token", "create", "-q").stdout)
        growing.worker("w2", fresh)
        eventually(lambda: nodes(new).get("w2") == "Ready", within=PATIENCE, what="a new one is in")
    finally:
        growing.close()

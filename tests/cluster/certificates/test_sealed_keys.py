"""Servers with an encrypted CA key: start, join, rotation, and refusal without the passphrase."""

import json
from pathlib import Path

import pytest

from tests.cluster.membership.growing import Growing
from tests.cluster.support.servers import OneServer
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


def are_sealed(server: OneServer) -> bool:
    keys = (server.data / "cluster" / name for name in ("ca.key", "token.key"))
    return all("BEGIN ENCRYPTED PRIVATE KEY" in key.read_text() for key in keys)


def signing(server: OneServer) -> str:
    answer = server.get("/api/v1/cluster/ca")
    return "" if answer["rotation"] else answer["certificates"][0]["fingerprint"]


def test_ca_keys_stay_encrypted_through_a_join_and_a_rotation(tmp_path: Path) -> None:
    growing = Growing(tmp_path)
    sealing: dict[int, tuple[str, ...]] = {}
    for node_id in (1, 2):  # Each server has a passphrase of its own.
        file = tmp_path / f"passphrase-{node_id}"
        file.write_text(f"{node_id}" * 32)
        file.chmod(0o600)
        sealing[node_id] = ("--set", f"ca.passphrase_file={file}")
    try:
        first = growing.start()
        assert not are_sealed(first)
        first.process.terminate()  # type: ignore[union-attr]
        growing.run(first, *sealing[1])
        assert are_sealed(first)

        made = first.cli("token", "create", "--role", "server", "-q")
        (tmp_path / "servers.token").write_text(made.stdout)
        second = growing.start(
            "--join", str(tmp_path / "servers.token"), "--server", first.workers, *sealing[2]
        )
        growing.wait_voters(first, [1, 2])
        assert are_sealed(second)

        before = signing(first)
        assert first.cli("ca", "rotate", "--spread", "0").returncode == 0
        for server in growing.servers:
            eventually(
                lambda server=server: signing(server) not in ("", before),  # type: ignore[misc]
                within=3 * PATIENCE,
                what=f"server {server.node_id} has another CA",
            )
            assert are_sealed(server)

        # A missing or wrong passphrase ends the start with a word about it, and changes nothing.
        second.process.terminate()  # type: ignore[union-attr]
        keys = [(second.data / "cluster" / name).read_bytes() for name in ("ca.key", "token.key")]
        folder = ["--data-dir", str(second.data), "--http", second.http, "--raft", second.raft]
        for args, says in (
            ([], "is encrypted, and there is no passphrase"),
            (sealing[1], "passphrase-1 does not open it"),
        ):
            refused = second.cli("server", *folder, *args)
            assert refused.returncode == 1
            assert says in refused.stderr
        assert keys == [
            (second.data / "cluster" / name).read_bytes() for name in ("ca.key", "token.key")
        ]
        growing.run(second, *sealing[2])
        checked = json.loads(first.cli("cert", "ls", "-o", "json").stdout)
        assert {each["error"] for each in checked["items"]} == {""}
    finally:
        growing.close()

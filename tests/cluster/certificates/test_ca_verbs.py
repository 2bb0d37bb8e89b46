"""`ca cancel` and `ca advance` during a CA rotation that an unused join token blocks."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.harness import Cluster, cluster, eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

_PATH = "/api/v1/cluster/ca"


def rotate_until_held_up(running: Cluster) -> None:
    running.cli("ca", "rotate", "--spread", "0")

    def missing() -> set[str]:
        return {kind for kind, some in running.get(_PATH)["rotation"]["missing"].items() if some}

    eventually(lambda: missing() == {"tokens"}, within=PATIENCE, what="a token alone is missing")


def only_ca(running: Cluster) -> Any:
    def has_ended() -> bool:
        found = running.get(_PATH)
        return found["rotation"] is None and len(found["certificates"]) == 1

    eventually(has_ended, within=PATIENCE, what="one CA is left")
    return running.get(_PATH)["certificates"][0]


@pytest.mark.timeout(600)
def test_cancel_keeps_the_old_ca_and_advance_invalidates_the_old_join_token(tmp_path: Path) -> None:
    with cluster(tmp_path) as running:
        token, first = running.token(uses=3), only_ca(running)
        running.start_worker("a", token)
        running.wait_states({"a": "Ready"}, within=PATIENCE)

        rotate_until_held_up(running)
        running.cli("ca", "cancel")
        assert only_ca(running) == first
        assert "no rotation" in running.cli_result("ca", "cancel").stderr
        running.start_worker("b", token)
        running.wait_states({"a": "Ready", "b": "Ready"}, within=PATIENCE)

        rotate_until_held_up(running)
        running.cli("ca", "advance", "--yes")
        assert only_ca(running) != first
        late = running.start_worker("late", token)
        eventually(lambda: " CA" in late.text(), within=PATIENCE, what=late.text)
        running.wait_states({"a": "Ready", "b": "Ready"}, within=PATIENCE)
        assert "late" not in running.nodes()


@pytest.mark.timeout(600)
async def test_a_connected_client_follows_a_rotation(tmp_path: Path) -> None:
    with cluster(tmp_path) as running:
        first = only_ca(running)
        token = running.token(args=["--role", "client", "--allow", "kv:rw:"])
        servers = [f"127.0.0.1:{running.worker_port}"]
        async with zl.Client(servers=servers, token_file=token, data_dir=tmp_path / "c") as client:
            await client.values.put("a", "1")
            changes = client.values.watch("a")
            await anext(changes)
            waiting = asyncio.ensure_future(anext(changes))
            await asyncio.to_thread(running.cli, "ca", "rotate", "--spread", "0")
            assert await asyncio.to_thread(only_ca, running) != first
            await client.values.put("a", "2")
            assert (await waiting).value == b"2"

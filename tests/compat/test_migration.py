"""Data that the newest release stored at a held, earlier feature level is migrated."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.boundary.real_core import server_options
from tests.builds import RELEASE_LEVEL, last_release, release
from tests.patience import LONG_PATIENCE
from tests.ports import free_port
from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.identity.authority import Authority

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(3600)]

#: Runs in the release: starts the servers, waits for their highest level, holds it, and prints the
#: stored value. Then writes that value.
_RUN_AND_HOLD = """
import asyncio, json, sys
from zlayer_native._bridge.server import Server

async def main(all_options):
    servers = [await Server.start(options) for options in all_options]
    level = lambda server: json.loads(server.status())["feature_level"]["level"]
    while min(map(level, servers)) < all_options[0]["feature_level_max"]:
        await asyncio.sleep(0.05)
    await servers[0].propose({"type": "hold_feature_level", "held": True})
    print(getattr(await servers[0].read_value("key", stale=False), "value", b"").decode())
    await servers[0].propose({"type": "put", "key": "key", "value": "b2xk"})
    for server in servers:
        await server.stop()

asyncio.run(main(json.load(sys.stdin)))
"""


def run_release(all_options: list[dict[str, Any]], level: int) -> str:
    return subprocess.check_output(
        [*release(last_release()).python, "-c", _RUN_AND_HOLD],
        input=json.dumps([options | {"feature_level_max": level} for options in all_options]),
        text=True,
        timeout=LONG_PATIENCE,
    ).strip()


def cluster_options(root: Path, count: int) -> list[dict[str, Any]]:
    authority = Authority.open_or_create(root / "cluster")
    members = [
        {"id": node_id, "raft_addr": f"127.0.0.1:{free_port()}", "api_addr": "127.0.0.1:1"}
        for node_id in range(1, count + 1)
    ]
    all_options = []
    for member in members:
        pair = authority.issue_server(member["id"])
        changes = {"certificate_pem": pair.cert_pem, "key_pem": pair.key_pem}
        if count > 1:
            changes["raft"] = {"listen": member["raft_addr"], "members": members}
        (folder := root / str(member["id"])).mkdir()
        all_options.append(server_options(authority, folder, node_id=member["id"], **changes))
    return all_options


@pytest.mark.parametrize(("count", "upgraded"), [(1, 1), (3, 2)])
async def test_a_hold_and_a_dead_server_block_neither_the_migration_nor_the_way_back(
    count: int, upgraded: int, tmp_path: Path
) -> None:
    all_options = cluster_options(tmp_path, count)
    run_release(all_options, RELEASE_LEVEL - 1)

    servers = [await Server.start(options) for options in all_options[:upgraded]]
    try:
        for server in servers:
            patient = server.with_timeout(LONG_PATIENCE)
            assert (await patient.read_value("key", stale=False)).value == b"old"
            levels = parse(server.status())["feature_level"]
            assert (levels["level"], levels["held"]) == (RELEASE_LEVEL, True)
            assert server.metrics()["snapshots_total"] == 1
        await servers[0].propose({"type": "put", "key": "key", "value": "bmV3"})
    finally:
        for server in servers:
            await server.stop()

    assert run_release(all_options, RELEASE_LEVEL) == "new"

"""A client fails over when its server hangs while the other servers keep running."""

import asyncio
import json
import signal
import time
from pathlib import Path

import pytest

from tests.cluster.support.in_threads import CLIENTS
from tests.cluster.support.servers import servers
from tests.harness import eventually

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300), pytest.mark.timing]


@pytest.mark.parametrize("kind", CLIENTS)
async def test_a_client_fails_over_from_an_unresponsive_server(tmp_path: Path, kind: str) -> None:
    with servers(tmp_path) as running:
        server = running.follower()
        token = running.token("--role", "client", "--allow", "kv:rw:", "--allow", "lock:")
        told = tmp_path / "identity" / "servers.json"

        def knows_all() -> bool:
            return told.exists() and len(json.loads(told.read_text())["servers"]) == 3

        async with CLIENTS[kind](
            servers=[server.workers], token_file=token, identity_dir=told.parent
        ) as client:
            revision = await client.values.put("a", "1")
            await asyncio.to_thread(eventually, knows_all, within=60, what="the list of servers")
            async with client.lock("held", ttl=30):
                server.signal(signal.SIGSTOP)
                try:
                    began = time.monotonic()
                    found = await client.values.get("a")
                    # A call gives up after ten seconds.
                    assert time.monotonic() - began < 10
                    assert found is not None
                    assert found.revision == revision
                    await client.values.put("a", "2", if_revision=revision)
                finally:
                    server.signal(signal.SIGCONT)

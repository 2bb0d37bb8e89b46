"""Service watches: what a client receives while leaders, replicas and services change."""

import asyncio
import json
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import httpx
import pytest

import zlayer_native as zl
from tests.cluster.support.servers import OneServer, Servers, servers
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

WEB = {
    "name": "web",
    "replicas": 2,
    "exec": [sys.executable, "-c", "import signal; signal.pause()"],
    "ports": {"http": "auto"},
    "place": {"over": "zone"},
    "update": {"healthy_for": "100ms", "healthy_within": "30s"},
}


async def until(
    states: AsyncIterator[zl.ServiceState], is_right: Callable[[zl.ServiceState], bool]
) -> list[zl.ServiceState]:
    """Return what is told until a state is right."""
    told: list[zl.ServiceState] = []
    async with asyncio.timeout(PATIENCE):
        async for state in states:
            told.append(state)
            if is_right(state):
                return told
    raise AssertionError(f"the watch ended: {told}")


async def streamed(server: OneServer, has_begun: asyncio.Event) -> list[str]:
    """The kinds of events of the HTTP stream, up to the removal of the service."""
    headers = {"accept": "text/event-stream"}
    kinds: list[str] = []
    with server.new_client(PATIENCE) as client:
        auth, url = client.headers, f"{server.url}/api/v1/services/web"
        async with (
            httpx.AsyncClient(headers={**auth, **headers}, timeout=PATIENCE) as asynchronous,
            asynchronous.stream("GET", url) as response,
        ):
            async for line in response.aiter_lines():
                if line.startswith("event: "):
                    kinds.append(line.removeprefix("event: "))
                    has_begun.set()
                if kinds and kinds[-1] == "removed":
                    return kinds
    raise AssertionError(f"the stream ended: {kinds}")


def declare(running: Servers, root: Path) -> None:
    """Apply the service once both workers can take it: a late one would get no replica."""
    running.wait_settled()
    file = root / "web.json"
    file.write_text(json.dumps(WEB))
    applied = running.leader().cli("service", "apply", "-f", str(file))
    assert applied.returncode == 0, applied.stderr


async def test_a_watch_reports_service_changes_and_is_silent_about_a_leader_change(
    tmp_path: Path,
) -> None:
    with servers(tmp_path, heartbeat_min_ttl=2, heartbeat_grace=60) as running:
        token = running.token("--allow-label", "zone", uses=2)
        for name in "ab":
            ports = f"services.ports={free_ports_for_replicas()}"
            running.start_worker(name, token, more=["--label", f"zone={name}", "--set", ports])
        reader = running.token("--role", "client", "--allow", "services:read")
        addresses = [server.workers for server in running.all]
        async with zl.Client(
            servers=addresses, token_file=reader, data_dir=tmp_path / "client"
        ) as client:
            states = client.watch_services("web")
            first_told = asyncio.create_task(until(states, lambda web: web.ready == 2))
            await asyncio.to_thread(declare, running, tmp_path)
            web = (await first_told)[-1]
            assert {one.node for one in web.healthy} == {"a", "b"}
            assert all(one.ports["http"] for one in web.replicas)

            # The next leader hears from the workers what runs; nobody is told that it starts.
            killed = running.leader()
            await asyncio.to_thread(killed.kill)
            leader = await asyncio.to_thread(running.leader)
            told = asyncio.create_task(until(states, lambda web: web.wanted == 3))
            scaled = await asyncio.to_thread(leader.cli, "service", "scale", "web=3")
            assert scaled.returncode == 0, scaled.stderr
            after = await told
            assert all(state.ready >= 2 for state in after), after
            assert {one.fence for one in web.replicas} <= {one.fence for one in after[-1].replicas}

            # A stream that begins after the removal has no events.
            has_begun = asyncio.Event()
            over_http = asyncio.create_task(streamed(running.follower(), has_begun))
            await asyncio.wait_for(has_begun.wait(), PATIENCE)
            if after[-1].ready < 3:  # Else both came as one change.
                await until(states, lambda web: web.ready == 3)
            removed = await asyncio.to_thread(leader.cli, "service", "rm", "web", "--yes")
            assert removed.returncode == 0, removed.stderr
            last = (await until(states, lambda web: web.phase == "removed"))[-1]
            assert (last.wanted, last.replicas) == (0, ())
            assert (await over_http)[0] == "service"
            with pytest.raises(zl.NotGranted, match="nodes:read"):
                await client.nodes()


async def test_a_watch_needs_its_grant(tmp_path: Path) -> None:
    with servers(tmp_path, count=1) as running:
        token = running.token("--role", "client", "--allow", "nodes:read")
        address = running.all[0].workers
        async with zl.Client(
            servers=[address], token_file=token, data_dir=tmp_path / "client"
        ) as client:
            with pytest.raises(zl.NotGranted, match="services:read"):
                await anext(client.watch_services())

"""The twins of a client's requests and of services, against a live core."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from tests.boundary.real_core import RealCore, real_core
from tests.boundary.twins import difference, field_differences, variant_differences
from zlayer_native._bridge import client_requests, commands, coordination, services
from zlayer_native._bridge.client import ClientOptions
from zlayer_native._bridge.session import Plan, Session
from zlayer_native._native import ClusterClient
from zlayer_native.cluster.service_watch import follow_services, services_of_core

INVENTORY = {
    "os": "linux",
    "arch": "x86_64",
    "cpu_millicores": 1000,
    "memory_bytes": 2**30,
    "devices": [{"kind": "gpu", "id": "0"}],
    "ports": {"first": 30_000, "last": 30_009},
}
SPEC = {
    "run": {"exec": ["true"]},
    "health": {"probe": {"http": {"port": "http", "path": "/"}}},
    "place": {
        "ports": [{"name": "http", "port": 0}],
        "devices": [{"kind": "gpu", "thousandths": 500}],
    },
}


def encoded(document: Any) -> bytes:
    return json.dumps(document).encode()


@pytest.fixture
async def core(tmp_path: Path) -> AsyncIterator[RealCore]:
    async with real_core(tmp_path) as running:
        yield running


@pytest.fixture
async def session(core: RealCore) -> AsyncIterator[Session]:
    """A connected worker that runs services and may read everything."""
    options = await core.session_options(inventory=INVENTORY)
    grants = ["kv:rw:a", "nodes:read", "events:read", "services:read"]
    await core.server.propose({"type": "set_grants", "node_id": options["node_id"], "add": grants})
    started = Session.start(options)
    started.set_replicas({"revision": 0, "replicas": [], "draining": False})
    await started.next_event()
    yield started
    started.stop()


def test_client_options() -> None:
    assert field_differences(lambda it: ClusterClient.start(encoded(it)), ClientOptions) == []


async def test_requests_and_watches(session: Session) -> None:
    client = session._session.client()
    for take, kind in (
        (lambda it: client.request(1, encoded(it)), client_requests.ClientRequest),
        (lambda it: client.next(1, 1, encoded(it)), client_requests.Watched),
    ):
        assert variant_differences(take, kind) == []
    client.stop()


async def test_answers(session: Session) -> None:
    client = session.client()
    for request, kind in (
        ({"transact": {"writes": [{"key": "a", "value": "aGk="}]}}, commands.Written),
        ({"get_value": {"key": "a"}}, coordination.ValueDocument),
        ({"list_values": {"prefix": "a", "after": ""}}, client_requests.ValueDocuments),
        ({"list_nodes": {"selector": "", "after_id": 0}}, client_requests.NodesPage),
    ):
        answer: Any = await client._ask(request)
        assert answer.get("items", [answer])
        assert difference(answer, kind) == []
    values = await client.next_values(1, "a", 0)
    assert values["changes"]
    assert difference(values, coordination.ValuesNews) == []
    events = await client.next_events(2, 0)
    assert {event["node"] is None for event in events["items"]} == {True, False}
    assert difference(events, client_requests.EventsNews) == []
    client.close()


async def test_a_service_as_its_worker_a_client_and_a_server_see_it(
    core: RealCore, session: Session
) -> None:
    ask = core.server.admin_request
    changed = await ask({"change_service": {"name": "web", "verb": {"apply": {"spec": SPEC}}}})
    assert difference(changed, services.ServiceChanged) == []
    while not ((plan := session.plan([])) and plan["start"]):
        await session.next_event()
    assert difference(plan, Plan) == []
    view = await ask({"service": {"name": "web", "why": True}})
    assert difference(view, services.ServiceView) == []
    client = session.client()
    seen: set[str] = set()
    while seen != {"service", "replica"}:
        news = await client.next_services(1, [])
        assert difference(news, services.ServicesNews) == []
        seen.update(key for change in news["changes"] for key in change["item"] or ())
    client.close()
    part = await ask({"service_news": {"table": 0, "change": 0, "begin": 0}})
    assert len(part["changes"]) == 2
    assert difference(part, services.ServicesPart) == []
    state = await anext(follow_services(services_of_core(core.server, [])))
    assert (state.wanted, [replica.name for replica in state.replicas]) == (1, ["web.0"])

"""Search and sorting of the lists of nodes, services and jobs, over the built core."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from tests.unit.api.api import NODES, Api, problem
from tests.unit.api.dashboard_setup import BASE, change, enrol
from tests.unit.api.over_core import Running, api_over_core
from tests.unit.api.routes import SERVICES
from zlayer_native.api.dashboard import leader_list
from zlayer_native.errors import NoLeader

JOBS = "/api/v1/jobs"
YEARLY = {"exec": ["a"], "schedule": {"cron": "0 0 29 2 *"}}


@pytest.fixture
async def running(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Running]:
    monkeypatch.setattr(leader_list, "_PAGE", 2)  # A few services take several reads.
    async with api_over_core(tmp_path) as running_:
        yield running_


async def names(running: Running, path: str, **query: Any) -> list[str]:
    return [item["name"] for item in (await running.get(path, **query))["items"]]


async def fill(running: Running) -> None:
    await enrol(running, 3)
    for name, replicas in (("api", 0), ("db", 1), ("web", 2)):
        await change(running, "PUT", f"{SERVICES}/{name}", {"exec": ["a"], "replicas": replicas})
    for name, job in (("later", YEARLY), ("now", {"exec": ["a"]}), ("yearly", YEARLY)):
        await change(running, "PUT", f"{JOBS}/{name}", job)


async def test_nodes_are_searched_with_the_filters_of_the_plain_list(running: Running) -> None:
    ids = await enrol(running, 11)
    await change(running, "PUT", f"{NODES}/{ids[2]}/cordon", {"cordoned": True})
    assert await names(running, NODES, sort="name", order="desc", limit=3) == ["w11", "w10", "w9"]
    assert await names(running, NODES, q="W1") == ["w1", "w10", "w11"]
    assert await names(running, NODES, q=str(ids[4])) == ["w5"]
    assert await names(running, NODES, q="w1", selector="zone=a") == ["w1", "w11"]
    assert await names(running, NODES, q="w1", label="zone=b") == ["w10"]
    assert await names(running, NODES, q="w1", label="zone=b", selector="zone=a") == []
    assert await names(running, NODES, cordoned="true") == ["w3"]
    assert await names(running, NODES, offset=10, limit=1000) == ["w11"]
    assert await names(running, NODES, offset=2**63 - 1) == []
    none = await running.get(NODES, q="w1", state="Left")
    assert (none["items"], none["total"], sum(none["counts"].values())) == ([], 0, 3)


async def test_a_linearizable_search_has_the_last_write(running: Running) -> None:
    (node_id,) = await enrol(running, 1)
    query = {"q": "w", "consistency": "linearizable"}
    before = await running.get(NODES, **query)
    await change(running, "PUT", f"{NODES}/{node_id}/grants", {"add": ["kv:r:a/"]})
    after = await running.client.get(NODES, params=query)
    assert after.headers["zlayer-consistency"] == "linearizable"
    assert after.json()["items"][0]["grants"] == ["kv:r:a/"]
    assert after.json()["revision"] > before["revision"]


async def test_services_and_jobs_are_searched_and_sorted(running: Running) -> None:
    await fill(running)
    assert await names(running, SERVICES, sort="health") == ["db", "web", "api"]
    assert await names(running, SERVICES, sort="wanted", order="desc") == ["web", "db", "api"]
    assert await names(running, SERVICES, q="B") == ["db", "web"]
    down = await running.get(SERVICES, health="down")
    assert (down["total"], sum(down["counts"].values()), down["stale"]) == (2, 3, False)
    assert await names(running, JOBS, sort="state") == ["now", "later", "yearly"]
    assert await names(running, JOBS, state="scheduled", order="desc") == ["yearly", "later"]
    assert await names(running, JOBS, q="LA") == ["later"]


@pytest.mark.parametrize(
    ("path", "added"), [(NODES, set()), (SERVICES, {"health"}), (JOBS, {"state"})]
)
async def test_a_search_has_the_items_of_the_plain_list_and_of_its_alias(
    running: Running, path: str, added: set[str]
) -> None:
    await fill(running)
    plain = await running.get(path)
    assert plain.keys() == {"items", "revision"}
    assert "zlayer-dashboard" not in {task.get_name() for task in asyncio.all_tasks()}

    first = await running.client.get(path, params={"order": "desc", "limit": 2})
    assert first.links["next"]["url"] == f"{path}?order=desc&limit=2&offset=2"
    last = await running.client.get(first.links["next"]["url"])
    assert "link" not in last.headers
    page, items = first.json(), first.json()["items"] + last.json()["items"]
    assert [one["name"] for one in items] == [one["name"] for one in plain["items"]][::-1]
    assert items[0].keys() == plain["items"][-1].keys()

    alias = await running.get(f"{BASE}/{path.rpartition('/')[2]}", order="desc", limit=2)
    assert alias.pop("items")[0].keys() == items[0].keys() | added
    assert alias == {key: page[key] for key in page.keys() - {"items", "revision"}}


async def test_without_a_leader_the_last_list_is_searched(
    api: Api, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(leader_list.ServiceList, "_NEWS_SECS", 0)
    api.core.services.add("web")
    assert (await api.get(SERVICES, q="w"))["stale"] is False
    api.core.refusal = NoLeader("no server leads")
    async with asyncio.timeout(60):
        while not (found := await api.get(SERVICES, q="w"))["stale"]:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    assert (found["items"][0]["verdict"]["health"], found["counts"]["unknown"]) == ("unknown", 1)


async def test_without_a_leader_and_a_last_list_a_search_fails(api: Api) -> None:
    api.core.refusal = NoLeader("no server leads")
    assert problem(await api.call("GET", f"{SERVICES}?q=w"), 503) == "no_leader"


@pytest.mark.parametrize(
    ("path", "query", "detail"),
    [
        (NODES, "sort=size", "sort: expected id, name, state, since, replicas or version"),
        (NODES, "cordoned=1", "cordoned: expected true or false"),
        (NODES, "q=a&state=ready", "state: expected one of Ready, Suspect, "),
        (NODES, "q=a&selector=a in (", "selector "),
        (NODES, "q=a&label=zone", "label: expected key=value"),
        (NODES, "after=0&sort=id", "after: can't be combined with sort"),
        (SERVICES, "sort=state", "sort: expected name, health, wanted, ready or version"),
        (SERVICES, "health=fine", "health: expected one of "),
        (SERVICES, "after=a&q=b", "after: can't be combined with q"),
        (JOBS, "sort=health", "sort: expected name, state or activity"),
        (JOBS, "state=done", "state: expected one of failed, running, "),
        (JOBS, "after=a&offset=1", "after: can't be combined with offset"),
        *(
            (path, query, detail)
            for path in (NODES, SERVICES, JOBS)
            for query, detail in (
                ("order=up", "order: expected asc or desc"),
                ("offset=-1", "offset: expected a whole number"),
                ("q=a&q=b", "q: given twice"),
                ("q=" + "x" * 201, "q: expected at most 200 characters"),
                ("q=a&limit=1001", "limit: expected a whole number from 1 to 1000"),
            )
        ),
    ],
)
async def test_a_bad_search_is_named(api: Api, path: str, query: str, detail: str) -> None:
    response = await api.call("GET", f"{path}?{query}")
    assert problem(response, 400) == "invalid_request"
    assert response.json()["detail"].startswith(detail)
    assert (api.core.queries, api.core.asked) == ([], [])


async def test_a_stream_of_services_is_not_searched(api: Api) -> None:
    response = await api.call("GET", f"{SERVICES}?q=a", headers={"accept": "text/event-stream"})
    assert problem(response, 400) == "invalid_request"

"""The dashboard's routes and its stream, over the built core."""

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from tests.unit.api.api import NODES, problem
from tests.unit.api.dashboard_setup import BASE, change, enrol
from tests.unit.api.live import Frames, frames
from tests.unit.api.over_core import Running, api_over_core
from tests.unit.api.routes import DASHBOARD_ROUTES, SERVICES
from tests.unit.core_views import node_view
from zlayer_native._bridge.session import Session
from zlayer_native.api import Scope
from zlayer_native.api.dashboard import live_view, node_history, node_index, paging
from zlayer_native.api.routes import dashboard_events


@pytest.fixture
async def running(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Running]:
    monkeypatch.setattr(node_index, "_BATCH", 4)  # A few nodes take several reads.
    monkeypatch.setattr(live_view, "_TICK_SECS", 0.02)
    async with api_over_core(tmp_path) as running_:
        yield running_


async def names(running: Running, what: str, **query: Any) -> list[str]:
    return [item["name"] for item in (await running.get(f"{BASE}/{what}", **query))["items"]]


def stream(running: Running) -> Any:
    headers = running.bearer(Scope.READ) | {"accept": "text/event-stream"}
    return frames(f"{running.url}{BASE}/stream", headers)


async def update_with(updates: Frames, is_wanted: Callable[[Any], object]) -> Any:
    async with asyncio.timeout(60):
        while not is_wanted(update := (await updates.next()).data):
            pass
    return update


async def test_every_route_wants_the_scope_read(running: Running) -> None:
    (node_id,) = await enrol(running, 1)
    await change(running, "PUT", f"{SERVICES}/web", {"exec": ["web"]})
    for route in DASHBOARD_ROUTES:
        path = route.format(node_id=node_id, name="web", version=1)
        refused = await running.client.get(path, headers=running.bearer(Scope.MONITOR))
        assert problem(refused, 403) == "not_allowed"
        allowed = await running.client.get(path, headers=running.bearer(Scope.READ))
        assert allowed.status_code == 200, allowed.text


def test_a_draining_node_is_sorted_by_the_start_of_its_drain() -> None:
    drain = {"by": "admin", "reason": "", "force": False, "since_ms": 900}
    for state, since_ms in (("Draining", 900), ("Unreachable", 100)):
        node = node_view(1000, "w1", state, since_ms=100, drain=drain)
        assert node_index.NodeRow.of(node).since_ms == since_ms


async def test_nodes_are_searched_sorted_and_paged(running: Running) -> None:
    ids = await enrol(running, 11)
    assert await names(running, "nodes", sort="name", order="desc", limit=3) == ["w11", "w10", "w9"]
    assert await names(running, "nodes", order="desc", offset=9) == ["w2", "w1"]
    assert await names(running, "nodes", order="desc", offset=12) == []
    assert await names(running, "nodes", q="W1") == ["w1", "w10", "w11"]
    assert await names(running, "nodes", q=str(ids[4])) == ["w5"]
    assert await names(running, "nodes", q="w1", selector="zone=a") == ["w1", "w11"]
    first = await running.get(f"{BASE}/nodes", limit=6)
    last = await running.get(f"{BASE}/nodes", limit=6, offset=first["next_offset"])
    assert [node["id"] for node in first["items"] + last["items"]] == ids
    assert (last["total"], last["next_offset"]) == (11, None)
    for sort in ("state", "since", "replicas", "version"):
        assert len(set(await names(running, "nodes", sort=sort))) == 11
    none = await running.get(f"{BASE}/nodes", state="Left")
    assert (none["total"], sum(none["counts"].values())) == (0, 11)

    # What was searched before is not answered from memory.
    await change(running, "PUT", f"{NODES}/{ids[0]}/labels", {"set": {"zone": "b"}})
    await change(running, "PUT", f"{NODES}/{ids[1]}/name", {"name": "x"})
    await change(running, "PUT", f"{NODES}/{ids[2]}/cordon", {"cordoned": True})
    await change(running, "DELETE", f"{NODES}/{ids[9]}")
    assert await names(running, "nodes", q="w1", selector="zone=a") == ["w11"]
    assert await names(running, "nodes", sort="name", order="desc", limit=3) == ["x", "w11", "w9"]
    assert await names(running, "nodes", cordoned="true") == ["w3"]
    whole = await running.get(f"{BASE}/map")
    assert (whole["ids"], len(whole["states"])) == ([[ids[0], 9], [ids[10], 1]], 10)


async def test_bad_parameters_are_named(running: Running) -> None:
    for query in ("sort=size", "limit=201", "q=" + "x" * 201, "cordoned=1", "state=ready"):
        response = await running.client.get(f"{BASE}/nodes?{query}")
        assert problem(response, 400) == "invalid_request"
        assert response.json()["detail"].startswith(query.partition("=")[0])
    assert problem(await running.client.get(f"{BASE}/nodes?selector=a in ("), 400)
    assert problem(await running.client.get(f"{BASE}/nodes/7000/replicas"), 404) == "node_not_found"
    assert problem(await running.client.get(f"{BASE}/services/none"), 404) == "service_not_found"


async def test_large_items_make_shorter_pages(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    ids = await enrol(running, 5)
    monkeypatch.setattr(paging, "_ITEMS_BYTES_MAX", 1500)
    pages, offset = [], 0
    while offset is not None:
        page = await running.get(f"{BASE}/nodes", offset=offset)
        pages.append([node["id"] for node in page["items"]])
        offset = page["next_offset"]
    assert len(pages) > 1
    assert [node_id for page in pages for node_id in page] == ids


async def test_the_stream_tells_every_reader_what_changed(running: Running) -> None:
    ids = await enrol(running, 3)
    async with stream(running) as one, stream(running) as other:
        for updates in (one, other):
            first = (await updates.next()).data
            assert (first["reset"], first["map"]["ids"]) == (True, [[ids[0], 3]])
            assert first["summary"]["status"]["workers"]["total"] == 3
        await change(running, "DELETE", f"{NODES}/{ids[1]}")
        for updates in (one, other):
            await update_with(updates, lambda it: it["map"] and len(it["map"]["states"]) == 2)
        await change(running, "PUT", f"{SERVICES}/web", {"exec": ["web"]})
        await update_with(one, lambda it: it["services"] == ["web"] or it["reset"])
        await update_with(other, lambda it: (it["summary"]["services"] or {}).get("down") == 1)
        quiet = await update_with(one, lambda it: not (it["events"] or it["nodes_changed"]))
        assert (quiet["map"], quiet["nodes"]) == (None, [])


async def test_an_update_names_the_nodes_whose_state_changed(running: Running) -> None:
    await enrol(running, 2)
    session = Session.start(await running.core.session_options())
    try:
        async with stream(running) as updates:
            letters: dict[int, str] = {}

            def follow(update: Any) -> list[str]:
                if whole := update["map"]:
                    ((first, _),) = whole["ids"]
                    letters.update(enumerate(whole["states"], first))
                letters.update(update["nodes"])
                return list(letters.values())

            await update_with(updates, lambda it: follow(it)[-1] == "R")
            await change(running, "PUT", f"{NODES}/{max(letters)}/cordon", {"cordoned": True})
            update = await update_with(updates, lambda it: follow(it)[-1] == "C")
            assert update["reset"] or [max(letters), "C"] in update["nodes"]
            assert "".join(letters.values())[-1] == (await running.get(f"{BASE}/map"))["states"][-1]
    finally:
        session.stop()


async def test_an_unused_view_ends_and_starts_again(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    def views() -> list[asyncio.Task[Any]]:
        return [task for task in asyncio.all_tasks() if task.get_name() == "zlayer-dashboard"]

    await enrol(running, 1)
    assert await names(running, "nodes") == ["w1"]
    (view,) = views()
    with monkeypatch.context() as patch:
        patch.setattr(live_view, "IDLE_SECS", 0)
        await asyncio.wait_for(view, 60)
    assert await names(running, "nodes") == ["w1"]
    assert len(views()) == 1


async def test_a_service_without_a_place_comes_first_and_says_why(running: Running) -> None:
    await enrol(running, 3)
    await change(running, "PUT", f"{SERVICES}/idle", {"exec": ["a"], "replicas": 0})
    await change(running, "PUT", f"{SERVICES}/web", {"exec": ["web"], "replicas": 2})
    assert await names(running, "services") == ["idle", "web"]
    assert await names(running, "services", sort="health") == ["web", "idle"]
    assert await names(running, "services", q="DL") == ["idle"]
    down = await running.get(f"{BASE}/services", health="down")
    assert (down["total"], sum(down["counts"].values())) == (1, 2)
    web = await running.get(f"{BASE}/services/web")
    assert (web["health"], web["pending"], web["total"]) == ("down", 2, 0)
    (reason,) = web["reasons"]
    why = await running.get(f"{BASE}/services/web/why", reason=reason["reason"], limit=2)
    assert [node["node_name"] for node in why["items"]] == ["w1", "w2"]
    assert (why["counts"], why["next_offset"]) == ({reason["reason"]: 3}, 2)


async def test_jobs_are_listed_by_state_and_their_changes_are_streamed(running: Running) -> None:
    yearly = {"exec": ["a"], "schedule": {"cron": "0 0 29 2 *"}}
    await change(running, "PUT", "/api/v1/jobs/later", yearly)
    await change(running, "PUT", "/api/v1/jobs/now", {"exec": ["a"]})
    async with stream(running) as updates:
        assert await names(running, "jobs", sort="state") == ["now", "later"]
        assert await names(running, "jobs", q="LA", state="scheduled") == ["later"]
        await change(running, "POST", "/api/v1/jobs/now/cancel", {})
        while not await names(running, "jobs", state="cancelled"):
            await update_with(updates, lambda it: it["jobs"])
    counts = (await running.get(f"{BASE}/jobs"))["counts"]
    assert {state for state, count in counts.items() if count} == {"scheduled", "cancelled"}


async def test_each_kept_version_has_its_own_declaration(running: Running) -> None:
    for program in ("old", "new"):
        await change(running, "PUT", f"{SERVICES}/web", {"exec": [program], "replicas": 0})
    specs = [(await running.get(f"{SERVICES}/web/versions/{n}"))["spec"] for n in (1, 2)]
    assert [spec.pop("exec") for spec in specs] == [["old"], ["new"]]
    assert specs[0] == specs[1]
    missing = await running.client.get(f"{SERVICES}/web/versions/3")
    assert problem(missing, 404) == "version_not_found"


async def test_a_job_has_no_versions_among_the_services(running: Running) -> None:
    await change(running, "PUT", "/api/v1/jobs/batch", {"exec": ["a"]})
    missing = await running.client.get(f"{SERVICES}/batch/versions/1")
    assert problem(missing, 404) == "version_not_found"


async def test_no_event_is_before_revision_0_also_when_asked_again(running: Running) -> None:
    await enrol(running, 1)
    for _ in range(2):
        assert await running.get(f"{BASE}/events", before=0) == {"items": [], "next_before": None}


async def test_events_are_searched_backwards_in_bounded_steps(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    ids = await enrol(running, 9)
    newest = await running.get(f"{BASE}/events", kind="enrolled", limit=2)
    assert [event["node_name"] for event in newest["items"]] == ["w9", "w8"]
    older = await running.get(f"{BASE}/events", q="W", before=newest["next_before"])
    assert [event["node_id"] for event in older["items"] if event["node_id"]] == ids[6::-1]
    assert older["next_before"] is None

    await running.core.node(name="late")
    again = await running.get(f"{BASE}/events", kind="enrolled", limit=2)
    assert [event["node_name"] for event in again["items"]] == ["late", "w9"]
    assert again["next_before"] == newest["items"][0]["revision"]

    monkeypatch.setattr(dashboard_events, "SEARCHED_MAX", 1)
    pages, query = [], {"node_id": ids[0], "limit": 2}
    while True:
        pages.append(await running.get(f"{BASE}/events", **query))
        if (before := pages[-1]["next_before"]) is None:
            break
        query["before"] = before
    assert pages[0]["items"] == []
    assert [event["node_name"] for page in pages for event in page["items"]] == ["w1"]


async def test_the_history_has_a_point_for_each_sample(running: Running) -> None:
    await running.history.sample()
    await change(running, "PUT", f"{SERVICES}/web", {"exec": ["web"], "replicas": 2})
    await running.history.sample()
    history = await running.get(f"{BASE}/history")
    assert history.pop("step_ms") == 10_000
    assert history["replicas_wanted"] == [0, 2]
    assert {len(column) for column in history.values()} == {2}


async def test_the_history_counts_waiting_tasks_by_project(running: Running) -> None:
    await change(running, "POST", "/api/v1/projects", {"name": "vision"})
    await change(running, "PUT", "/api/v1/jobs/sweep", {"exec": ["a"], "count": 120})
    await change(running, "PUT", "/api/v1/jobs/look?project=vision", {"exec": ["a"], "count": 3})
    await running.history.sample()
    assert (await running.get(f"{BASE}/history"))["tasks_waiting"] == [123]
    assert (await running.get(f"{BASE}/history", project="vision"))["tasks_waiting"] == [3]


async def test_a_bounded_number_of_nodes_is_sampled_and_requested_ones_come_first(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_history, "NODES_SAMPLED_MAX", 2)
    first, _, third, fourth = await enrol(running, 4)

    async def points(node_id: int) -> int:
        return len((await running.get(f"{BASE}/nodes/{node_id}/history"))["at_ms"])

    await running.history.sample()
    assert (await points(first), await points(third)) == (1, 0)
    await running.history.sample()
    assert (await points(first), await points(third), await points(fourth)) == (2, 1, 0)
    await running.history.sample()
    assert (await points(third), await points(first)) == (2, 0)
    assert problem(await running.client.get(f"{BASE}/nodes/77777/history"), 404)


async def test_a_node_keeps_only_its_newest_samples(running: Running) -> None:
    nodes = node_history.NodeHistory(running.core.server, points_max=3)
    for at_ms in range(5):
        nodes.add(at_ms, [1000], [])
    columns = nodes.request(1000)
    assert (columns["at_ms"], columns["cpu_used"]) == ([2, 3, 4], [None] * 3)


async def test_the_load_of_too_many_nodes_is_refused_and_unknown_ones_are_skipped(
    running: Running,
) -> None:
    (node_id,) = await enrol(running, 1)
    loads = await running.get(f"{BASE}/nodes/load", node_id=[77777, node_id])
    assert [load["name"] for load in loads["items"]] == ["w1"]
    refused = await running.client.get(f"{BASE}/nodes/load", params={"node_id": [node_id] * 101})
    assert problem(refused, 400) == "invalid_request"
    assert "at most 100" in refused.text


async def test_unfinished_jobs_come_first_by_activity_and_are_found_by_command(
    running: Running,
) -> None:
    for name in ("a-ended", "z-waiting"):
        await change(running, "PUT", f"/api/v1/jobs/{name}", {"exec": ["./train", name[0] * 3]})
    await change(running, "POST", "/api/v1/jobs/a-ended/cancel", {})
    assert await names(running, "jobs", sort="activity") == ["z-waiting", "a-ended"]
    assert await names(running, "jobs", q="./TRAIN zzz") == ["z-waiting"]


async def test_an_event_search_says_which_changes_are_of_jobs(running: Running) -> None:
    await change(running, "PUT", "/api/v1/jobs/batch", {"exec": ["a"]})
    await change(running, "PUT", f"{SERVICES}/web", {"exec": ["web"]})
    assert (await running.get(f"{BASE}/events"))["jobs"] == ["batch"]

"""What all reads have in common: links to the next page, `ETag`, and the list of routes."""

import asyncio
import re

import pytest

from tests.unit.api.api import EVENTS, JTI, NODES, TOKENS, Api
from tests.unit.api.routes import SERVICES
from tests.unit.core_views import node_view, token_view
from zlayer_native.api import Scope

STATUS = "/api/v1/status"


def fill(api: Api) -> None:
    for node_id in (1000, 1001):
        api.core.node_views[node_id] = node_view(node_id, f"w{node_id}")
    api.core.token_views[JTI] = token_view(JTI)
    for name in ("a", "b", "c"):
        api.core.services.add(name)
        api.core.happen()


@pytest.mark.parametrize(
    ("path", "following"),
    [
        (f"{NODES}?limit=2&label=a%3Db", f"{NODES}?limit=2&label=a%3Db&after=1001"),
        (f"{NODES}?after=7&limit=2&state=Ready", f"{NODES}?limit=2&state=Ready&after=1001"),
        (f"{TOKENS}?limit=1", f"{TOKENS}?limit=1&after={JTI}"),
        (f"{TOKENS}/{JTI}/nodes?limit=2", f"{TOKENS}/{JTI}/nodes?limit=2&after=1001"),
        (f"{SERVICES}?limit=2", f"{SERVICES}?limit=2&after=b"),
        (f"{EVENTS}?limit=2", f"{EVENTS}?limit=2&after=2"),
        (f"{EVENTS}?limit=2&before=4", f"{EVENTS}?limit=2&before=2"),
    ],
)
async def test_a_full_page_links_to_the_next(api: Api, path: str, following: str) -> None:
    fill(api)
    response = await api.call("GET", path, Scope.OPERATE)
    assert response.links["next"]["url"] == following
    assert (await api.call("GET", following, Scope.OPERATE)).status_code == 200


@pytest.mark.parametrize("path", [NODES, TOKENS, f"{TOKENS}/{JTI}/nodes", SERVICES, EVENTS])
async def test_the_last_page_links_to_none(api: Api, path: str) -> None:
    fill(api)
    assert "link" not in (await api.call("GET", path, Scope.OPERATE)).headers


async def test_every_value_is_reached_by_the_links(api: Api) -> None:
    for key in ("a", "b&c"):
        api.core.values[key] = {
            "key": key,
            "value": "",
            "revision": 7,
            "created_revision": 7,
            "changed_ms": 1,
        }
    first = await api.call("GET", "/api/v1/values?prefix=", Scope.OPERATE)
    assert first.links["next"]["url"] == "/api/v1/values?prefix=&after=b%26c"


async def test_an_answer_that_the_caller_has_is_not_sent_again(api: Api) -> None:
    first = await api.call("GET", STATUS)
    tag = first.headers["etag"]
    for known in (tag, f'"other", W/{tag}', "*"):
        again = await api.call("GET", STATUS, headers={"if-none-match": known})
        assert (again.status_code, again.content) == (304, b"")
        assert again.headers["etag"] == tag
        assert again.headers["zlayer-consistency"] == "stale"
        assert "content-type" not in again.headers
    api.core.status_view["revision"] += 1
    changed = await api.call("GET", STATUS, headers={"if-none-match": tag})
    assert changed.status_code == 200
    assert changed.headers["etag"] != tag


async def test_a_refusal_is_always_sent(api: Api) -> None:
    refused = await api.call("GET", f"{NODES}/1000", headers={"if-none-match": "*"})
    assert refused.status_code == 404
    assert "etag" not in refused.headers


async def test_a_stranger_finds_the_routes_and_nothing_of_the_cluster(api: Api) -> None:
    response = await api.call("GET", "/", None)
    assert response.headers["content-type"] == "text/plain; charset=utf-8"
    listed = re.findall(
        r"^([A-Z]+) +(/\S*) +(-|any|monitor|read|operate|admin) +\S", response.text, re.M
    )
    assert {(method, path) for method, path, _ in listed} == {
        (method, route.path_format)
        for route in api.app.routes
        for method in getattr(route, "methods", set()) - {"HEAD"}
    }
    assert ("DELETE", f"{NODES}/{{node_id}}", "operate") in listed
    assert ("GET", "/health", "-") in listed
    assert ("GET", "/api/v1/whoami", "any") in listed


async def test_metrics_wait_for_services_and_jobs_together(
    api: Api, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On a leader that has lost its quorum, two waits in a row would outlast a scrape."""
    ask, both = api.core.admin_request, asyncio.Barrier(2)

    async def ask_together(request: dict) -> dict:
        if request.keys() & {"services", "jobs"}:
            await asyncio.wait_for(both.wait(), 30)
        return await ask(request)

    monkeypatch.setattr(api.core, "admin_request", ask_together)
    response = await api.call("GET", "/metrics")
    assert "zlayer_job_series_complete 1.0" in response.text

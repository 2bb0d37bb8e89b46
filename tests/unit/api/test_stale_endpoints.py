"""A watch of services that could not catch up with the leader says so, in every form."""

import contextlib
from typing import Any, cast

from tests.unit.api.api import Api
from tests.unit.model.services.fake_services import replica_view
from zlayer_native._bridge.server import Server
from zlayer_native.api.operations.feeds import services_of_core
from zlayer_native.library.discovery.endpoints import follow_endpoints, read_endpoints

_SUMMARY = {"service": {"version": 1, "wanted": 1, "ready": 1, "phase": "done"}}
_REPLICA = {
    "replica": {
        **replica_view("web", 0),
        "address": "10.0.0.7",
        "ports": {"http": 80},
        "is_endpoint": True,
    }
}


def _page(*items: dict[str, Any], **flags: bool) -> dict[str, Any]:
    changes = [
        {"service": "web", "fence": 40 if "replica" in item else 0, "item": item} for item in items
    ]
    position = {"table": 1, "change": 1, "begin": 0}
    return {"changes": changes, "position": position, "reset": False, "more": False, **flags}


def _core_with(api: Api, *pages: dict[str, Any]) -> Server:
    """The API's core, whose feed returns these pages."""
    remaining = iter(pages)
    api.core.services.news = lambda after: next(remaining)  # type: ignore[method-assign]
    return cast("Server", api.core)


async def test_stale_endpoints_have_a_field_a_note_and_a_header(api: Api) -> None:
    listing = _page(_SUMMARY, _REPLICA, reset=True)
    _core_with(api, {**listing, "stale": True}, listing)
    stale = await api.call("GET", "/api/v1/services/web/endpoints")
    assert stale.json()["stale"] is True
    assert "may be stale" in stale.json()["notes"][0]
    assert stale.headers["zlayer-consistency"] == "stale"
    current = await api.call("GET", "/api/v1/services/web/endpoints")
    assert current.json().keys() == {"service", "port", "items"}
    assert current.json()["items"] == stale.json()["items"]
    assert "zlayer-consistency" not in current.headers


async def test_stale_prometheus_targets_have_the_header(api: Api) -> None:
    _core_with(api, _page(_SUMMARY, _REPLICA, reset=True, stale=True))
    response = await api.call("GET", "/api/v1/discovery/prometheus?port=http")
    assert response.json()[0]["targets"] == ["10.0.0.7:80"]
    assert response.headers["zlayer-consistency"] == "stale"


async def test_a_stale_listing_without_endpoints_waits_for_the_leader(api: Api) -> None:
    core = _core_with(api, _page(_SUMMARY, reset=True, stale=True), _page(_REPLICA))
    (endpoint,) = await read_endpoints(services_of_core(core, ["web"]), "web", "http")
    assert (str(endpoint), endpoint.stale) == ("10.0.0.7:80", False)


async def test_a_watch_is_stale_until_it_has_caught_up(api: Api) -> None:
    core = _core_with(
        api,
        _page(_SUMMARY, reset=True, more=True, stale=True),
        _page(_REPLICA),
        _page(stale=True),
        _page(),
    )
    changes = follow_endpoints(services_of_core(core, ["web"]), "http")
    async with contextlib.aclosing(changes):
        assert [endpoint.stale for endpoint in await anext(changes)] == [True]
        assert [endpoint.stale for endpoint in await anext(changes)] == [False]
    asked_to_catch_up = [sent["service_watch"].get("catch_up", False) for sent in api.core.asked]
    assert asked_to_catch_up == [False, False, True, True]

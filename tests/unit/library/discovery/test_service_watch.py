"""A watch of services joins partial updates, and yields each state once."""

from collections.abc import AsyncIterator
from typing import Any

from zlayer_native.library.discovery.service_watch import ServiceState, follow_services
from zlayer_native.model.generated.services import ItemChange, ServicesNews


def _service(name: str = "web", *, ready: int = 1) -> ItemChange:
    summary = {"version": 1, "wanted": 2, "ready": ready, "phase": "done"}
    return {"service": name, "fence": 0, "item": {"service": summary}}


def _replica(fence: int, slot: int, state: str = "healthy") -> ItemChange:
    replica = {
        "slot": slot,
        "version": 1,
        "node_id": 1000,
        "node_name": "a",
        "state": state,
        "restarts": 0,
        "detail": "",
        "ports": {"http": 30_000 + slot},
    }
    return {"service": "web", "fence": fence, "item": {"replica": replica}}


def _gone(fence: int) -> ItemChange:
    return {"service": "web", "fence": fence, "item": None}


def _part(*changes: ItemChange, **flags: bool) -> ServicesNews:
    news: Any = {"changes": list(changes), "reset": False, "more": False, **flags}
    return news  # type: ignore[no-any-return]


async def _told(*parts: ServicesNews) -> list[ServiceState]:
    async def given() -> AsyncIterator[ServicesNews]:
        for part in parts:
            yield part

    return [state async for state in follow_services(given())]


async def test_a_state_is_yielded_once_complete_and_on_each_change() -> None:
    states = await _told(
        _part(_replica(8, 1), _service(), reset=True, more=True),
        _part(_replica(7, 0)),
        _part(_replica(7, 0, "unhealthy"), _service(ready=0)),
        _part(_gone(7)),
    )
    assert [[one.name for one in state.replicas] for state in states] == [
        ["web.0", "web.1"],
        ["web.0", "web.1"],
        ["web.1"],
    ]
    assert [len(state.healthy) for state in states] == [2, 1, 1]


async def test_a_reconnect_yields_only_what_has_changed() -> None:
    begin = (_part(_service(), _service("db"), reset=True),)
    names = [state.name for state in await _told(*begin, *begin)]
    assert names == ["db", "web"]
    (*_, last) = await _told(*begin, _part(_service("db"), reset=True, more=True), _part())
    assert (last.name, last.phase, last.replicas) == ("web", "removed", ())


async def test_a_removed_service_can_come_again() -> None:
    states = await _told(_part(_service(), reset=True), _part(_gone(0)), _part(_service()))
    assert [state.phase for state in states] == ["done", "removed", "done"]

"""Services and their replicas as they are, and whenever they change."""

from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass
from typing import cast

from zlayer_native._public import public
from zlayer_native.model.generated.services import (
    ItemOfService,
    ItemOfServiceReplica,
    ItemOfServiceService,
    ServicesNews,
)
from zlayer_native.model.views.replica import Replica


@public
@dataclass(frozen=True)
class ServiceState:
    """A service and its replicas at one moment.

    Attributes:
        name: name of the service.
        version: target version; 0 if it was removed.
        wanted: desired number of replicas.
        ready: number of them that are healthy.
        phase: `rolling`, `done`, `rolling_back`, `rolled_back` or `held`; `removed` is final.
        replicas: its replicas, in order of slot.
        stale: the server could not catch up with the leader when the watch started, so this is its
            last known state. The watch yields the service again once the server has caught up.
    """

    name: str
    version: int
    wanted: int
    ready: int
    phase: str
    replicas: tuple[Replica, ...]
    stale: bool = False

    @property
    def healthy(self) -> tuple[Replica, ...]:
        """The healthy replicas, each with its node and ports."""
        return tuple(replica for replica in self.replicas if replica.state == "healthy")


async def follow_services(parts: AsyncIterator[ServicesNews]) -> AsyncGenerator[ServiceState]:
    """Yield the state of each service in a watch, and again whenever it changes."""
    reported: dict[str, ServiceState] = {}
    items: dict[str, dict[int, ItemOfService]] = {}
    changed: set[str] = set()
    is_stale = False
    async for part in parts:
        if part["reset"]:
            items = {}
            changed = set(reported)
        for change in part["changes"]:
            name, fence, item = change["service"], change["fence"], change["item"]
            changed.add(name)
            if item is None:
                items.get(name, {}).pop(fence, None)
            else:
                items.setdefault(name, {})[fence] = item
        if part["more"]:
            continue
        if is_stale != part.get("stale", False):
            is_stale = not is_stale
            changed.update(reported)
        for name in sorted(changed):
            state = _state(name, items.get(name, {}), is_stale=is_stale)
            if state != reported.get(name):
                yield state
            if state.phase == "removed":
                reported.pop(name, None)
                items.pop(name, None)
            else:
                reported[name] = state
        changed = set()


def _state(name: str, items: dict[int, ItemOfService], *, is_stale: bool) -> ServiceState:
    service = items.get(0)
    if service is None or "service" not in service:
        return ServiceState(name, 0, 0, 0, "removed", (), is_stale)
    summary = cast("ItemOfServiceService", service)["service"]
    by_fence = {
        fence: cast("ItemOfServiceReplica", item)["replica"]
        for fence, item in items.items()
        if "replica" in item
    }
    replicas = (
        Replica.of({**replica, "name": f"{name}.{replica['slot']}", "fence": fence})
        for fence, replica in by_fence.items()
    )
    in_order = sorted(replicas, key=lambda replica: (replica.slot, replica.fence))
    return ServiceState(
        name,
        summary["version"],
        summary["wanted"],
        summary["ready"],
        summary["phase"],
        tuple(in_order),
        is_stale,
    )

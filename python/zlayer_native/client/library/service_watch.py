"""Services and their replicas as they are, and whenever they change."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, cast

from zlayer_native._public import public
from zlayer_native.errors import PASSING
from zlayer_native.model.generated.services import (
    ItemOfService,
    ItemOfServiceReplica,
    ItemOfServiceService,
    ServicesNews,
    TablePosition,
)
from zlayer_native.model.views.replica import Replica

if TYPE_CHECKING:
    from zlayer_native._bridge.server import Server

#: Seconds until the leader is asked again where none answered. Chosen.
_RETRY_SECS = 0.2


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
    """

    name: str
    version: int
    wanted: int
    ready: int
    phase: str
    replicas: tuple[Replica, ...]

    @property
    def healthy(self) -> tuple[Replica, ...]:
        """The healthy replicas, each with its node and ports."""
        return tuple(replica for replica in self.replicas if replica.state == "healthy")


async def follow_services(parts: AsyncIterator[ServicesNews]) -> AsyncGenerator[ServiceState]:
    """Yield each service that the parts tell of, and again whenever it is another one."""
    told: dict[str, ServiceState] = {}
    items: dict[str, dict[int, ItemOfService]] = {}
    changed: set[str] = set()
    async for part in parts:
        if part["reset"]:
            items = {}
            changed = set(told)
        for change in part["changes"]:
            name, fence, item = change["service"], change["fence"], change["item"]
            changed.add(name)
            if item is None:
                items.get(name, {}).pop(fence, None)
            else:
                items.setdefault(name, {})[fence] = item
        if part["more"]:
            continue
        for name in sorted(changed):
            state = _state(name, items.get(name, {}))
            if state != told.get(name):
                yield state
            if state.phase == "removed":
                told.pop(name, None)
                items.pop(name, None)
            else:
                told[name] = state
        changed = set()


def _state(name: str, items: dict[int, ItemOfService]) -> ServiceState:
    own = items.get(0)
    if own is None or "service" not in own:
        return ServiceState(name, 0, 0, 0, "removed", ())
    summary = cast("ItemOfServiceService", own)["service"]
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
    )


async def services_of_core(
    core: Server, names: Sequence[str], *, all_projects: bool = False
) -> AsyncGenerator[ServicesNews]:
    """Yield the state of these services, or of all, for as long as the core runs.

    With `all_projects`, also those of other projects that the core shows, by qualified names.

    Raises:
        CoreStopped: the core ended.
    """
    core = core if all_projects else core.within(core.project)
    position: TablePosition = {"table": 0, "change": 0, "begin": 0}
    while True:
        try:
            part = await core.admin_request(
                {"service_watch": {"after": position, "names": [*names]}}
            )
        except PASSING:
            await asyncio.sleep(_RETRY_SECS)
            continue
        position = part["position"]
        seen = part["changes"]
        part = {**part, "changes": [one for one in seen if not names or one["service"] in names]}
        yield part

"""`stop.unready_first`: a replica leaves the endpoints some time before it gets its stop signal."""

import asyncio
from collections.abc import Callable, Mapping

from zlayer_native.model.generated.session import Plan, ReplicaStatus


class StopDelays:
    """Delays the stop of replicas, so that they keep serving clients with outdated endpoints.

    Args:
        on_due: called when a delay ends.
    """

    def __init__(self, on_due: Callable[[], object]) -> None:
        self._on_due = on_due
        #: When each delay ends, in the event loop's time, by fence.
        self._ends: dict[int, float] = {}
        self._expired: set[int] = set()

    def delayed(self, plan: Plan, statuses: Mapping[int, ReplicaStatus]) -> set[int]:
        """Begin the delays of the plan's stops; return the fences that must not be stopped yet."""
        loop = asyncio.get_running_loop()
        stops = set(plan["stop"])
        self._ends = {fence: end for fence, end in self._ends.items() if fence in stops}
        self._expired &= stops
        for delay in plan.get("stop_delays", ()):
            fence = delay["fence"]
            # An unhealthy replica is not an endpoint, so it needs no delay.
            is_healthy = fence in statuses and statuses[fence]["state"] == "healthy"
            if fence in stops and is_healthy and fence not in self._ends:
                end = self._ends[fence] = loop.time() + delay["delay_ms"] / 1000
                loop.call_at(end, self._end, fence, end)
        return self._ends.keys() - self._expired

    def _end(self, fence: int, end: float) -> None:
        if self._ends.get(fence) == end:
            self._expired.add(fence)
            self._on_due()

    async def wait(self) -> None:
        """Wait until the delays that have begun are over."""
        now = asyncio.get_running_loop().time()
        await asyncio.sleep(max(self._ends.values(), default=now) - now)

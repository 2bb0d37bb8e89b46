"""Assignments as a test sets them, and the reports that came of them."""

import asyncio
from collections.abc import Callable
from typing import Any

from tests.patience import PATIENCE
from zlayer_native.model.generated.session import LogsAnswer, NodeReport, Plan
from zlayer_native.model.services import Service, to_spec


def replica(fence: int, *, service: str = "web", **keys: Any) -> Any:
    """An assignment of slot 0 of a service with these keys of the service file."""
    spec = to_spec(Service(name=service, **keys))
    return {
        "fence": fence,
        "service": service,
        "version": 1,
        "slot": 0,
        "ports": [21_000 + fence for _ in spec["place"]["ports"]],
        "devices": [],
        "spec": spec,
    }


class Session:
    """Assignments as the test sets them, and the reports that came of them."""

    def __init__(self) -> None:
        self.revision = 1
        self.assigned: dict[int, dict[str, Any]] = {}
        self.is_told = True
        self.address: str | None = None
        #: `stop.unready_first` in milliseconds, by fence.
        self.stop_delays: dict[int, int] = {}
        self.lease_ms: int | None = 60_000
        self.reports: list[NodeReport] = []
        self.logs: list[tuple[LogsAnswer, bytes]] = []
        self.changed = asyncio.Event()

    def assign(self, *replicas: dict[str, Any]) -> None:
        self.revision += 1
        self.assigned = {one["fence"]: one for one in replicas}

    def state(self) -> Any:
        return {"lease_remaining_ms": self.lease_ms}

    def plan(self, running: list[int]) -> Plan | None:
        if not self.is_told:
            return None
        start: Any = [one for fence, one in self.assigned.items() if fence not in running]
        address: Any = {"address": self.address} if self.address else {}
        return {
            "revision": self.revision,
            "stop": [fence for fence in running if fence not in self.assigned],
            "start": [replica | address for replica in start] if address else start,
            **address,
            "assigned": list(self.assigned),
            "stop_delays": [
                {"fence": fence, "delay_ms": ms} for fence, ms in self.stop_delays.items()
            ],
        }

    def set_replicas(self, report: NodeReport) -> None:
        self.reports.append(report)
        self.changed.set()

    def send_logs(self, answer: LogsAnswer, data: bytes) -> None:
        self.logs.append((answer, data))

    async def until(self, is_so: Callable[[dict[int, str]], bool]) -> NodeReport:
        """Wait for a report whose states, by fence, are as they should be."""
        async with asyncio.timeout(PATIENCE):
            while True:
                self.changed.clear()
                if self.reports:
                    last = self.reports[-1]
                    states = {one["fence"]: one["state"] for one in last["replicas"]}
                    if last["revision"] == self.revision and is_so(states):
                        return last
                await self.changed.wait()

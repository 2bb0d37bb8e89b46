"""A worker's whole runner with a real guard and one service, and the cluster's part as a fake."""

import asyncio
import hashlib
import itertools
import json
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.packages import tar
from tests.patience import PATIENCE
from tests.unit.replicas.fake_session import Session, replica
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_to_spec
from zlayer_native.replicas.isolation.bulkhead import end_threads
from zlayer_native.replicas.process_runner import process_runner

_ARCHIVE = tar(("text", "first"))
ARTIFACT = {"sha256": hashlib.sha256(_ARCHIVE).hexdigest(), "size": len(_ARCHIVE), "name": "a.tar"}
#: Writes its process id at its start, and at each SIGUSR1.
_NEIGHBOUR = "trap 'echo pid $$' USR1; sleep 1000 & echo pid $$; while :; do wait; done"


class Node(Session):
    servers, renewals = (), 0

    def __init__(self, data_dir: Path) -> None:
        super().__init__()
        self.data_dir, self.folder = data_dir, data_dir / "guard"
        #: Large, so that no other number or name has one by chance.
        self._fences = itertools.count(7_100_200_300)
        self._cursor = 0
        self.lease_ms = 600_000

    def begin(self) -> None:
        self.reports.clear()
        self.runner = process_runner(
            self, self.folder, 1000, {}, data_dir=self.data_dir, services=None
        )
        self._task = asyncio.create_task(self.runner.run())

    async def end(self, *, stops_replicas: bool = False) -> None:
        self._task.cancel()
        await asyncio.wait({self._task})
        if stops_replicas:
            await self.runner.stop(0)
        await self.runner.close()
        await end_threads()

    # --- the session ---------------------------------------------------------------------------

    def state(self) -> Any:
        return {**super().state(), "state": "connected", "ttl_ms": 0, "server": None}

    def plan(self, running: list[int]) -> Any:
        lanes = [
            {"fence": fence, "lane": assigned["lane"]}
            for fence, assigned in self.assigned.items()
            if "lane" in assigned
        ]
        return {**super().plan(running), "lanes": lanes}

    def set_replicas(self, report: Any) -> None:
        json.dumps(report, ensure_ascii=False).encode()  # The core takes only UTF-8.
        super().set_replicas(report)

    def client(self) -> Node:
        return self

    def close(self) -> None:
        pass

    async def unlisted_lanes(self, lanes: list[tuple[str, int]]) -> Any:
        unlisted = [at for at, (_, fence) in enumerate(lanes) if fence not in self.assigned]
        return {"unlisted": unlisted, "of_services": []}

    async def replica_material(self, _fence: int, asked: Any) -> bytes:
        if asked == "identity":
            return b'{"renew_after_secs": 1000}'
        return b'{"paths": {}, "more": false}' if "allowed_paths" in asked else b"null"

    async def fetch_artifact(self, _sha256: str, _size: int, path: Path) -> None:
        await asyncio.to_thread(path.write_bytes, _ARCHIVE)

    async def keep_output(self, *_: object) -> None:
        pass

    # --- what tests do -------------------------------------------------------------------------

    def add(self, script: str, *, job: Any = None, name: str = "", **spec: Any) -> int:
        """Assigns a service, or with the keys `job` one task. `spec` is in the core's form."""
        fence, words = next(self._fences), ["/bin/sh", "-c", script]
        new = replica(fence, service=name or f"n{fence}", exec=words)
        if job is not None:
            for key, value in job_to_spec(Job(name=new["service"], exec=words, **job)).items():
                usual = new["spec"].get(key)
                new["spec"][key] = usual | value if isinstance(usual, dict) else value
            tasks = [{"seq": 0, "first": 0, "count": 1, "attempt": 1}]
            new["lane"] = {"run": 1, "tasks": tasks, "next_seq": 1, "recall_below": 0}
        new["spec"] |= spec
        self.assign(*self.assigned.values(), new)
        self.runner.wake()
        return fence

    def remove(self, fence: int) -> None:
        self.assign(*(kept for kept in self.assigned.values() if kept["fence"] != fence))
        self.runner.wake()

    def status(self, fence: int) -> Any:
        found = self.reports[-1]["replicas"]
        return next((status for status in found if status["fence"] == fence), {})

    def detail(self, fence: int) -> str:
        return self.status(fence).get("detail", "")

    def end_of(self, fence: int) -> Any:
        found = self.reports[-1].get("outcomes", ())
        return next((outcome["end"] for outcome in found if outcome["fence"] == fence), None)

    def is_healthy(self, fence: int) -> bool:
        return self.status(fence).get("state") == "healthy"

    async def so(self, condition: Callable[[], object]) -> None:
        """Waits for a report of the present assignments, and for a condition."""
        deadline = time.monotonic() + PATIENCE
        while not (self.reports and self.reports[-1]["revision"] == self.revision and condition()):
            assert not self._task.done(), self._task
            assert time.monotonic() < deadline, self.reports[-1:]
            await asyncio.sleep(0.005)

    async def cancel(self, fence: int) -> None:
        self.remove(fence)
        await self.so(lambda: not self.status(fence))

    async def run(self, script: str = "true", *, job: Any = None, **spec: Any) -> None:
        fence = self.add(script, job=job or {}, **spec)
        await self.so(lambda: self.end_of(fence))
        assert self.end_of(fence) == "succeeded"
        await self.cancel(fence)

    async def start_neighbour(self) -> None:
        self._neighbour = self.add(_NEIGHBOUR, name="neighbour")
        await self.so(lambda: self.is_healthy(self._neighbour))
        self._pid = await self._next_line()

    async def check_others(self) -> None:
        """A new task runs, and the service has kept its process and its output."""
        await self.run()
        os.kill(self._pid, signal.SIGUSR1)
        assert await self._next_line() == self._pid
        assert self.is_healthy(self._neighbour)
        assert not self.detail(self._neighbour)

    async def _next_line(self) -> int:
        asked: Any = {"id": 1, "service": "neighbour", "slot": 0, "fence": self._neighbour}
        async with asyncio.timeout(PATIENCE):
            while True:
                await self.runner.send_logs(asked | {"cursor": self._cursor, "since_ms": 0})
                answer, data = self.logs.pop()
                self._cursor = answer["next"]
                if b"pid " in data:
                    return int(data.partition(b"pid ")[2].split()[0])
                await asyncio.sleep(0.005)

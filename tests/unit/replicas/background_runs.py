"""Runs replicas in the background."""

import asyncio
from pathlib import Path
from typing import Any

from tests.unit.replicas import fake_session
from tests.unit.replicas.fake_session import Session
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.isolation.bulkhead import end_threads
from zlayer_native.replicas.runner import ServiceRunner


def replica(fence: int, script: str, **keys: Any) -> dict[str, Any]:
    found: dict[str, Any] = fake_session.replica(fence, exec=["/bin/sh", "-c", script], **keys)
    return found


class Run:
    """Runners that work in the background."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._tasks: dict[ServiceRunner, asyncio.Task[None]] = {}

    def __call__(self, session: Session) -> ServiceRunner:
        driver = GuardDriver(self._folder, 1000)
        runner = ServiceRunner(session, driver, guard_health=driver.health)
        self._tasks[runner] = asyncio.create_task(runner.run())
        return runner

    async def end(self, runner: ServiceRunner) -> None:
        task = self._tasks.pop(runner)
        task.cancel()
        await asyncio.wait({task})

    async def end_all(self) -> None:
        for runner in list(self._tasks):
            await self.end(runner)
            await runner.close()
            await end_threads()

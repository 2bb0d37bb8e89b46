"""Time limits in a task that was cancelled, where asyncio's own fail before Python 3.11.3."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path

import pytest

from zlayer_native.system import time_limits
from zlayer_native.system.time_limits import time_limit, time_limit_at


async def forever() -> None:
    await asyncio.Event().wait()


async def test_a_limit_that_expires_raises_timeout_error():
    with pytest.raises(TimeoutError):
        async with time_limit_at(asyncio.get_running_loop().time()):
            await forever()
    assert asyncio.current_task().cancelling() == 0


async def test_a_cancelled_task_goes_on_with_its_clean_up_after_a_limit():
    steps = []

    async def work() -> None:
        try:
            await forever()
        finally:
            try:
                async with time_limit(0):
                    await forever()
            except TimeoutError:
                steps.append("timed out")
            steps.append("cleaned up")

    task = asyncio.create_task(work())
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task])
    assert steps == ["timed out", "cleaned up"]
    assert task.cancelled()


@pytest.mark.parametrize("seconds", [0, None])
async def test_a_cancellation_within_the_block_is_not_taken_for_the_limit(seconds: float | None):
    async def work() -> None:
        async with time_limit(seconds):
            asyncio.get_running_loop().call_soon(task.cancel)
            await forever()

    task = asyncio.create_task(work())
    await asyncio.wait([task])
    assert task.cancelled()


def test_the_package_uses_no_other_timeout():
    own = Path(time_limits.__file__)
    users = [
        str(path.relative_to(own.parents[1]))
        for path in own.parents[1].rglob("*.py")
        if path != own and re.search(r"asyncio\.timeout(_at)?\(", path.read_text())
    ]
    assert not users, "use zlayer_native.system.time_limits instead of asyncio.timeout"

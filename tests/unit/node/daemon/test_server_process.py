"""A server ends when one of its parts does."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.patience import PATIENCE
from zlayer_native.errors import CoreStopped, ZLayerError
from zlayer_native.node.daemon.server_process import ServerProcess


class Http:
    def __init__(self) -> None:
        self.failed = asyncio.get_running_loop().create_future()

    async def wait_failed(self) -> ZLayerError:
        return ZLayerError(await self.failed)


@pytest.fixture
async def parts() -> tuple[ServerProcess, Any, Http]:
    core = SimpleNamespace(failed=asyncio.get_running_loop().create_future())
    http = Http()
    operated: Any = SimpleNamespace(
        server=SimpleNamespace(core=core), served=SimpleNamespace(http=http)
    )
    return ServerProcess(Path(), operated), core, http


async def test_the_end_of_the_http_part_ends_the_wait(
    parts: tuple[ServerProcess, Any, Http],
) -> None:
    process, _, http = parts
    waiting = asyncio.create_task(process.wait(asyncio.Event()))
    http.failed.set_result("the HTTP API has stopped")
    async with asyncio.timeout(PATIENCE):
        with pytest.raises(ZLayerError, match="the HTTP API has stopped"):
            await waiting


async def test_the_end_of_the_core_ends_the_wait(parts: tuple[ServerProcess, Any, Http]) -> None:
    process, core, _ = parts
    core.failed.set_result(CoreStopped("the disk is full"))
    with pytest.raises(CoreStopped, match="disk is full"):
        await process.wait(asyncio.Event())


async def test_a_signal_ends_the_wait_without_an_error(
    parts: tuple[ServerProcess, Any, Http],
) -> None:
    stopping = asyncio.Event()
    stopping.set()
    await parts[0].wait(stopping)

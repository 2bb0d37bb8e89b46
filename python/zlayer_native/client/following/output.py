"""Streams the output of services and runs, and resumes at the reader's cursors after an error."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import Any

from zlayer_native.client.following.read_backend import RETRY_SECS, Backend, Kind, TransientErrors
from zlayer_native.errors import ZLayerError
from zlayer_native.system.supervision import start
lazy from zlayer_native.model.output.lines import Output
lazy from zlayer_native.model.output.run_part import RunOutput
lazy from zlayer_native.model.output.run_reader import RunOutputReader
lazy from zlayer_native.model.output.service_reader import OutputReader


async def service_output(
    backend: Backend, name: str, reader: OutputReader, which: Mapping[str, Any], *, follow: bool
) -> AsyncGenerator[Output]:
    """Yield chunks of a service's output for `reader`: up to now, or endlessly with `follow`."""

    def position() -> Mapping[str, Any]:
        return {**which, "cursors": reader.cursors, "tail": reader.tail}

    async with contextlib.aclosing(_parts(backend, "services", name, position, follow)) as parts:
        while follow or not reader.is_at_end:
            yield await anext(parts)


async def run_output(
    backend: Backend, name: str, reader: RunOutputReader, *, follow: bool
) -> AsyncGenerator[RunOutput]:
    """Yield chunks of a run's output for `reader`, until the reader is done."""
    while not reader.is_done:
        batch = reader.position.get("batch")
        parts = _parts(backend, "jobs", name, lambda: reader.position, follow)
        async with contextlib.aclosing(parts):
            while not reader.is_done and reader.position.get("batch") == batch:
                yield await anext(parts)


async def _parts(
    backend: Backend, kind: Kind, name: str, position: Callable[[], Mapping[str, Any]], follow: bool
) -> AsyncGenerator[Any]:
    trouble = TransientErrors(backend.note)
    has_begun = False
    while True:
        try:
            async with contextlib.aclosing(backend.output(kind, name, {**position()})) as parts:
                async for part in parts:
                    trouble.end()
                    has_begun = True
                    yield part
        except ZLayerError as error:
            # Do not retry the first request, as the address may be wrong. Without `follow`, retry
            # once.
            is_unknown = not has_begun and kind == "services" and backend.least_secs
            if is_unknown or not (follow or (has_begun and not trouble.text)):
                raise
            trouble.take(error)
            await asyncio.sleep(RETRY_SECS)


async def merged[T](
    flows: Sequence[AsyncGenerator[T]],
) -> AsyncGenerator[tuple[int, T | ZLayerError]]:
    """Merge several streams. Yield each item, or the error that ends a stream, with its index."""

    async def step(flow: AsyncGenerator[T]) -> T | ZLayerError | None:
        try:
            return await anext(flow, None)
        except ZLayerError as error:
            return error

    steps = {start(step(flow)): index for index, flow in enumerate(flows)}
    try:
        while steps:
            done, _ = await asyncio.wait(steps, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                index = steps.pop(task)
                item = task.result()
                if item is not None:
                    yield index, item
                    steps[start(step(flows[index]))] = index
    finally:
        for task in steps:
            task.cancel()
        await asyncio.gather(*steps, return_exceptions=True)

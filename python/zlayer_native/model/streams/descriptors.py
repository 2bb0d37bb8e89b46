"""Waiting for a file descriptor."""

import asyncio
from typing import Any


async def ready(
    descriptor: int, *, for_writing: bool = False, unless: asyncio.Future[Any] | None = None
) -> None:
    """Wait until a descriptor can be read or written, or a future is done."""
    loop = asyncio.get_running_loop()
    woken = loop.create_future()

    def wake(_: object = None) -> None:
        if not woken.done():
            woken.set_result(None)

    (loop.add_writer if for_writing else loop.add_reader)(descriptor, wake)
    if unless is not None:
        unless.add_done_callback(wake)
    try:
        await woken
    finally:
        (loop.remove_writer if for_writing else loop.remove_reader)(descriptor)
        if unless is not None:
            unless.remove_done_callback(wake)

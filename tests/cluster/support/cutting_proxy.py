"""A TCP proxy on loopback that ends connections after a chosen number of the server's bytes."""

import asyncio
import contextlib
from collections.abc import Iterable


class CuttingProxy:
    """Passes bytes on to one address. Use it with `async with`."""

    def __init__(self, target: str) -> None:
        host, _, port = target.rpartition(":")
        self._target = (host, int(port))
        self._budgets: list[int] = []
        self._passes = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._open: set[asyncio.StreamWriter] = set()
        self.address = ""

    async def __aenter__(self) -> CuttingProxy:
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.address = f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def hold(self) -> None:
        """End the connections that there are, and let new ones wait."""
        self._passes.clear()
        for writer in self._open:
            writer.transport.abort()

    def release(self, budgets: Iterable[int] = ()) -> None:
        """Let connections pass; the next ones end after so many bytes each."""
        self._budgets = list(budgets)
        self._passes.set()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._tasks.add(asyncio.create_task(self._serve(reader, writer)))

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            await self._passes.wait()
            answers, upstream = await asyncio.open_connection(*self._target)
            self._open.add(upstream)
            budget = self._budgets.pop() if self._budgets else 1 << 62
            asking = asyncio.create_task(_copy(reader, upstream, 1 << 62))
            try:
                await _copy(answers, writer, budget)
            finally:
                self._open.discard(upstream)
                asking.cancel()
                upstream.close()


async def _copy(source: asyncio.StreamReader, to: asyncio.StreamWriter, budget: int) -> None:
    with contextlib.closing(to), contextlib.suppress(OSError):
        while budget and (piece := await source.read(min(budget, 1 << 16))):
            budget -= len(piece)
            to.write(piece)
            await to.drain()

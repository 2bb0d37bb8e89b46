"""A counter that paused lock holders write, and that snapshots and mirrors read; and its checks.

Each check uses only what the programs saw. A planted bug is a program that does it the wrong way.
"""

import asyncio
import contextlib
import itertools
import json
import signal
import sys
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass

import psutil

import zlayer_native as zl
from tests.cluster.support import counter_holder
from tests.cluster.support.counter_holder import FIRST, LAST, count_of
from tests.cluster.support.linearizability import Call
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.library.values.lifetime import NodeLifetime

HOLDERS = 2
#: Longest pause of a holder, in seconds, if no other holder writes meanwhile.
_PAUSE_MAX = 5.0
#: Seconds between two snapshots.
_READ_INTERVAL = 0.05


@dataclass(frozen=True)
class View:
    """What a snapshot or a mirror showed of both keys, and the revision that it claimed."""

    first: bytes | None
    last: bytes | None
    revision: int


class FencedCounter:
    """The holders of one counter, and what they have reported."""

    def __init__(self, prefix: str, *, is_fenced: bool = True) -> None:
        self.prefix = prefix
        self._is_fenced = is_fenced
        self.events: list[dict] = []

    def of_kind(self, kind: str) -> list[dict]:
        return [event for event in self.events if event["kind"] == kind]

    @contextlib.asynccontextmanager
    async def held(self, options: dict, seed: int) -> AsyncIterator[None]:
        """Runs the holders during the block."""
        async with contextlib.AsyncExitStack() as stack:
            for number in range(HOLDERS):
                arguments = [options, self.prefix, f"{seed}-{number}", self._is_fenced]
                await stack.enter_async_context(self._holder(json.dumps(arguments, default=str)))
            yield

    @contextlib.asynccontextmanager
    async def _holder(self, arguments: str) -> AsyncIterator[None]:
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            sys.executable, counter_holder.__file__, arguments, stdin=pipe, stdout=pipe
        )
        reading = asyncio.create_task(self._read_reports(process))
        try:
            yield
            process.stdin.close()
            await asyncio.wait_for(reading, PATIENCE)
            assert await process.wait() == 0
        finally:
            reading.cancel()
            if process.returncode is None:
                process.kill()
                await process.wait()

    async def _read_reports(self, process: asyncio.subprocess.Process) -> None:
        async for line in process.stdout:
            self.events.append(event := json.loads(line))
            if event["kind"] == "pause":
                await self._resume_once_overtaken(process, event["fence"])

    async def _resume_once_overtaken(self, process: asyncio.subprocess.Process, fence: int) -> None:
        until = time.monotonic() + _PAUSE_MAX

        def may_resume() -> bool:
            is_overtaken = any(write["fence"] > fence for write in self.of_kind("written"))
            is_stopped = psutil.Process(process.pid).status() == psutil.STATUS_STOPPED
            return is_stopped and (is_overtaken or time.monotonic() > until)

        await asyncio.to_thread(eventually, may_resume, within=PATIENCE, what="the holder stops")
        process.send_signal(signal.SIGCONT)

    def calls(self) -> list[Call]:
        """Returns the writes, for the search for a linearization."""
        key = self.prefix + FIRST
        written = [
            Call(key, "put", write["began"], write["ended"], write["value"], made=write["revision"])
            for write in self.of_kind("written")
        ]
        unknown = self.of_kind("unknown")
        return written + [
            Call(key, "put", write["began"], value=write["value"]) for write in unknown
        ]

    def lost_updates(self) -> list[str]:
        """Returns the acknowledged writes that did not build on the write before them."""
        writes = sorted(self.of_kind("written"), key=lambda write: write["revision"])
        return [
            f"{later['value']} was written over {earlier['value']}"
            for earlier, later in itertools.pairwise(writes)
            if count_of(later["value"]) <= count_of(earlier["value"])
        ]

    def wrong_views(self, views: list[View]) -> list[str]:
        """Returns the views that show half a transaction, a refused write or another revision."""
        refused = {write["value"].encode() for write in self.of_kind("refused")}
        written = self.of_kind("written")

        def is_of_its_revision(view: View) -> bool:
            return all(
                (write["revision"] <= view.revision)
                == (count_of(write["value"]) <= count_of(view.first))
                for write in written
            )

        return [
            str(view)
            for view in dict.fromkeys(views)
            if view.first != view.last or view.first in refused or not is_of_its_revision(view)
        ]


class Readers:
    """Takes snapshots of a counter, and mirrors it."""

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix
        self._keys = (prefix + FIRST, prefix + LAST)
        self.snapshots: list[View] = []
        self.mirrored: list[View] = []
        #: The snapshots as reads of the first key, for the search for a linearization.
        self.calls: list[Call] = []

    async def take_snapshots(self, values: zl.KV) -> None:
        """Runs until it is cancelled."""
        while True:
            with contextlib.suppress(zl.NoLeader, zl.Overloaded):
                await self.take_snapshot(values)
            await asyncio.sleep(_READ_INTERVAL)

    async def take_snapshot(self, values: zl.KV) -> View:
        began = time.monotonic()
        snapshot = await values.snapshot(self._prefix)
        items = {item.key: item for item in snapshot.items}
        first, last = (items.get(key) for key in self._keys)
        value, revision = (first.value.decode(), first.revision) if first else (None, 0)
        self.calls.append(Call(self._keys[0], "read", began, time.monotonic(), value, revision))
        self.snapshots.append(View(first and first.value, last and last.value, snapshot.revision))
        return self.snapshots[-1]

    async def follow(self, values: zl.KV) -> None:
        """Runs until it is cancelled."""
        async with values.mirror(self._prefix) as mirror:
            while True:
                self.mirrored.append(View(*map(mirror.get, self._keys), mirror.revision))
                await mirror.changed()

    def mirror_setbacks(self) -> list[str]:
        """Returns the places where the mirror went back in time."""
        pairs = itertools.pairwise(self.mirrored)
        return [
            f"{later} after {earlier}"
            for earlier, later in pairs
            if later.revision < earlier.revision
        ]


class _PlantedCore:
    """A core that reads a snapshot page by page, and treats each part of a watch as complete."""

    def __init__(self, core) -> None:
        self._core = core

    def __getattr__(self, name: str):
        return getattr(self._core, name)

    async def snapshot_values(self, prefix: str, *, stale: bool):
        _, revision = await self._core.snapshot_values(prefix, stale=stale)
        values = []
        query = {"prefix": prefix, "after": "", "stale": stale}
        while page := await self._core._request({"list_values": query}):
            query["after"] = page[-1].key
            values += page
            await asyncio.sleep(_READ_INTERVAL)
        return values, revision

    async def next_changes(self, watch: int, prefix: str, seen: int):
        part = await self._core.next_changes(watch, prefix, seen)
        return part._replace(more=False)


def with_planted_bugs(values: zl.KV) -> zl.KV:
    """Returns the same store, with a bug in its snapshots and one in its mirrors."""
    return zl.KV(_PlantedCore(values._core), NodeLifetime(0))

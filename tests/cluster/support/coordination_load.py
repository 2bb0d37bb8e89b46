"""Clients that use a few keys, a lock and a fenced counter all the time, and what they saw."""

import asyncio
import contextlib
import random
import threading
import time
from collections import Counter
from collections.abc import Sequence
from itertools import cycle
from pathlib import Path

import zlayer_native as zl
from tests.cluster.support.fenced_counter import FencedCounter, Readers, with_planted_bugs
from tests.cluster.support.in_threads import CLIENTS
from tests.cluster.support.linearizability import Call
from tests.harness import eventually
from tests.patience import PATIENCE

#: Keys that are used at the same time.
KEYS = 3
#: Seconds after which others are used: a call with an unknown outcome may explain much that comes
#: after it.
KEY_SECS = 10.0
#: Longest pause of a client between two calls, seconds.
PAUSE = 0.02
LOCK = "resource"
#: Of the lock, seconds.
TTL = 2.0
#: Longest that a client holds the lock or waits for it, seconds.
HOLD, WAIT = 0.3, 5.0
#: Seconds in which a holder that was refused learns that the lock is lost.
LEARN = 5.0
#: After these a client does not hold the lock; what it may have acquired ends with the TTL.
FAILURES = (zl.LockLost, zl.LockTimeout, zl.NoLeader, zl.OutcomeUnknown, zl.Overloaded)


class Resource:
    """What the lock protects: refuses a smaller fence than it has seen."""

    def __init__(self) -> None:
        #: Who held the lock under each fence.
        self.holders: dict[int, int] = {}
        #: What must not be.
        self.violations: list[str] = []
        self.acts = 0
        self.refused = 0
        self._newest = 0

    def enter(self, fence: int, client: int) -> None:
        """Notes a new holder."""
        if fence in self.holders:
            self.violations.append(f"fence {fence} has clients {self.holders[fence]} and {client}")
        self.holders[fence] = client

    def act(self, fence: int) -> bool:
        is_newest = fence >= self._newest
        self._newest = max(fence, self._newest)
        self.acts += is_newest
        self.refused += not is_newest
        return is_newest


class Load:
    """Clients, each with another order of the servers. Every second one is a blocking client.

    Args:
        servers: `host:port` each.
        token: a file with a token for so many clients.
        has_plants: also run programs with planted bugs, on keys of their own or only reading.
    """

    def __init__(
        self,
        servers: Sequence[str],
        token: Path,
        root: Path,
        count: int,
        seed: int,
        *,
        has_plants: bool = False,
    ) -> None:
        self._options = [
            {
                "servers": random.Random(f"{seed}-{number}").sample(servers, len(servers)),
                "token_file": token,
                "data_dir": root / f"client-{number}",
            }
            for number in range(count)
        ]
        self._seed = seed
        self._stop = threading.Event()
        self.calls: list[Call] = []
        #: Calls that were certainly not done, and locks that were not acquired or lost, by error.
        self.failed: Counter[str] = Counter()
        self.resource = Resource()
        self.counter, self.readers = FencedCounter("counter/"), Readers("counter/")
        self._has_plants = has_plants
        self.unfenced_counter = FencedCounter("unfenced/", is_fenced=False)
        self.planted_readers = Readers("counter/")

    def stop(self) -> None:
        """Lets the clients read all keys once more, and end."""
        self._stop.set()

    def run(self) -> None:
        """Runs until `stop`."""
        asyncio.run(self._run())

    async def _run(self) -> None:
        async with contextlib.AsyncExitStack() as stack:
            clients = [
                await stack.enter_async_context(connect(**options))
                for connect, options in zip(cycle(CLIENTS.values()), self._options, strict=False)
            ]
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._use_counter(clients))
                for number, client in enumerate(clients):
                    tasks.create_task(self._use_keys(client, number))
                    tasks.create_task(self._use_lock(client, number))
            for key in sorted({call.key for call in self.calls}):
                await self._read(random.Random(key).choice(clients).values, key)

    # --- the fenced counter -------------------------------------------------------------------

    async def _use_counter(self, clients: Sequence[zl.Client]) -> None:
        counters = [self.counter, *[self.unfenced_counter] * self._has_plants]
        reading = [self.readers.follow(clients[0].values)]
        reading += [self.readers.take_snapshots(client.values) for client in clients[-2:]]
        if self._has_plants:
            planted = with_planted_bugs(clients[0].values)
            reading += [self.planted_readers.follow(planted)]
            reading += [self.planted_readers.take_snapshots(planted)]
        async with asyncio.TaskGroup() as tasks:
            readers = [*map(tasks.create_task, reading)]
            async with contextlib.AsyncExitStack() as holders:
                for counter in counters:
                    await holders.enter_async_context(counter.held(self._options[0], self._seed))
                await asyncio.to_thread(self._stop.wait)
            final = await self.readers.take_snapshot(clients[0].values)
            await asyncio.to_thread(
                eventually,
                lambda: [view.first for view in self.readers.mirrored[-1:]] == [final.first],
                within=PATIENCE,
                what="the mirror catches up",
            )
            for reader in readers:
                reader.cancel()

    def counter_violations(self) -> list[str]:
        """Returns what fenced writes, snapshots and mirrors must never do."""
        views = self.readers.snapshots + self.readers.mirrored
        return [
            *self.counter.lost_updates(),
            *self.counter.wrong_views(views),
            *self.readers.mirror_setbacks(),
        ]

    def all_calls(self) -> list[Call]:
        """Returns the calls on all keys, with the counter's writes and snapshots."""
        return [*self.calls, *self.counter.calls(), *self.readers.calls]

    # --- keys ---------------------------------------------------------------------------------

    async def _use_keys(self, client: zl.Client, number: int) -> None:
        chance = random.Random(f"{self._seed}-{number}-keys")
        started = time.monotonic()
        revisions: dict[str, int] = {}
        written = 0
        while not self._stop.is_set():
            age = int((time.monotonic() - started) / KEY_SECS)
            key = f"register/{age}-{chance.randrange(KEYS)}"
            if chance.random() < 0.4:
                revisions[key] = await self._read(client.values, key) or 0
            else:
                written += 1
                # What the client saw last, which others may have replaced.
                wanted = revisions.get(key, 0) if chance.random() < 0.6 else None
                value = None if chance.random() < 0.2 else f"{number}-{written}"
                revisions[key] = await self._write(client.values, key, value, wanted)
            await asyncio.sleep(chance.uniform(0, PAUSE))

    async def _read(self, values: zl.KV, key: str) -> int | None:
        """Reads a key; returns its revision."""
        began = time.monotonic()
        try:
            found = await values.get(key)
        except (zl.NoLeader, zl.Overloaded) as error:
            self.failed[type(error).__name__] += 1
            return None
        value, revision = (found.value.decode(), found.revision) if found else (None, 0)
        self.calls.append(Call(key, "read", began, time.monotonic(), value, revision))
        return revision

    async def _write(self, values: zl.KV, key: str, value: str | None, wanted: int | None) -> int:
        """Puts or deletes a key; returns its revision, as far as that is known."""
        began = time.monotonic()
        try:
            if value is None:
                before = await values.delete(key, if_revision=wanted)
                kind = "delete" if before else "read"
                self.calls.append(Call(key, kind, began, time.monotonic(), before=before))
                return 0
            made = await values.put(key, value, if_revision=wanted)
            self.calls.append(Call(key, "put", began, time.monotonic(), value, wanted, made))
        except zl.RevisionMismatch as refused:
            now, ended = refused.revision, time.monotonic()
            self.calls.append(Call(key, "refused", began, ended, before=now, wanted=wanted))
            return now
        except zl.OutcomeUnknown:
            kind = "delete" if value is None else "put"
            self.calls.append(Call(key, kind, began, value=value, before=wanted))
            return 0
        except (zl.NoLeader, zl.Overloaded) as error:
            self.failed[type(error).__name__] += 1
            return 0
        return made

    # --- the lock -----------------------------------------------------------------------------

    async def _use_lock(self, client: zl.Client, number: int) -> None:
        chance = random.Random(f"{self._seed}-{number}-lock")
        while not self._stop.is_set():
            try:
                async with client.lock(LOCK, ttl=TTL, wait=WAIT) as lock:
                    self.resource.enter(lock.fence, number)
                    until = time.monotonic() + chance.uniform(0, HOLD)
                    while time.monotonic() < until:
                        if not self.resource.act(lock.fence):
                            await self._learn_of_loss(lock)
                        await asyncio.sleep(PAUSE)
            except FAILURES as error:
                self.failed[type(error).__name__] += 1
            await asyncio.sleep(chance.uniform(0, PAUSE))

    async def _learn_of_loss(self, lock: zl.Lock) -> None:
        """Waits for the loss of a lock whose next holder has acted: this one learns it late."""
        try:
            await asyncio.wait_for(lock.ended(), LEARN)
        except TimeoutError:
            self.resource.violations.append(f"two hold the lock, one with fence {lock.fence}")

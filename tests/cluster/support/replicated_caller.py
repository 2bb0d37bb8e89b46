"""A process that appends to a replicated list, reads it, and logs each call as a line of JSON.

It kills itself in the middle of some snapshots, and repeats some writes late, as a slow connection
would. Files in the folder steer it: `pad` makes commands large, `stop` ends the calls, and `report`
makes it log its copy and exit.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import itertools
import json
import os
import random
import signal
import time
from pathlib import Path

import zlayer_native as zl
from zlayer_native.client.replicated.callers import Callers

LANES = 3
#: Shares of the writes of snapshots that kill the process, and of commands that are repeated.
KILLS, REPEATS = 0.1, 0.03


class Journal(zl.Replicated):
    entries: list[str] = []  # noqa: RUF012

    @zl.command
    def append(self, entry: str, padding: str) -> int:
        self.entries.append(entry)
        return len(self.entries)


def log(event, **fields):
    os.write(1, json.dumps({"event": event, "at": time.monotonic(), **fields}).encode() + b"\n")


def disturb(values, rng, folder):
    put, transact, watch_batches = values.put, values.transact, values.watch_batches
    repeats = []

    async def put_and_repeat(key, value, **options):
        if repeats and await values.get(repeats[0][0]) is None and repeats:
            with contextlib.suppress(zl.RevisionMismatch):
                await put(*repeats.pop(0), **options)
                log("repeated")
        revision = await put(key, value, **options)
        if rng.random() < REPEATS:
            repeats.append((key, value))
        return revision

    async def transact_and_die(writes, **options):
        revision = await transact(writes, **options)
        is_spared = (folder / "pad").exists() or (folder / "stop").exists()
        if rng.random() < KILLS and not is_spared:
            log("killed in a snapshot")
            os.kill(os.getpid(), signal.SIGKILL)
        return revision

    async def watch_and_log(prefix):
        async with contextlib.aclosing(watch_batches(prefix)) as batches:
            yield await anext(batches)
            async for batch in batches:
                if batch.is_listing:
                    log("fell behind")
                yield batch

    values.put, values.transact = put_and_repeat, transact_and_die
    values.watch_batches = watch_and_log


async def call_until_stopped(journal, name, rng, folder):
    for number in itertools.count():
        if (folder / "stop").exists():
            return
        entry, began = f"{name}.{number}", time.monotonic()
        is_padded = (folder / "pad").exists()
        with contextlib.suppress(zl.NoLeader):
            if is_padded or rng.random() < 0.8:
                log("began", entry=entry)
                position = await journal.append(entry, "x" * 60_000 * is_padded)
                log("appended", entry=entry, began=began, position=position)
            else:
                await journal.sync()
                log("read", began=began, length=len(journal.entries), last=journal.entries[-1:])
        await asyncio.sleep(rng.uniform(0, 0.04))


async def main(folder, name, seed, token, servers, plant):
    rng = random.Random(f"{seed} {name}")
    if plant:
        Callers.is_new = lambda *_: True
    async with zl.Client(servers=servers, token_file=token, data_dir=folder / "client") as client:
        disturb(client.values, rng, folder)
        async with client.replicated("journal", Journal) as journal:
            lanes = (f"{name}.{lane}" for lane in range(LANES))
            await asyncio.gather(*(call_until_stopped(journal, one, rng, folder) for one in lanes))
            log("stopped", name=name)
            while not (folder / "report").exists():  # noqa: ASYNC110
                await asyncio.sleep(0.1)
            await journal.sync()
            log("copy", entries=journal.entries)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("folder", type=Path)
    for word in ("name", "seed", "token"):
        parser.add_argument(word)
    parser.add_argument("servers", nargs="+")
    parser.add_argument("--plant", action="store_true", help="apply repeated commands again")
    asyncio.run(main(**vars(parser.parse_args())))

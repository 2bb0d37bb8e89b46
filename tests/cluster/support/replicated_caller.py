"""A process that appends to a replicated list, reads it, and logs each call as a line of JSON.

It kills itself in the middle of some large commits, cancels some calls, loses some responses, and
repeats some commits late, as a slow connection would. Files in the folder steer it: `pad` makes all
commits large, `stop` ends the calls, and `report` makes it log its copy and exit.
"""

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
from zlayer_native.library.replicated.layout import Head
from zlayer_native.library.replicated.writer import Writer

LANES = 3
#: Shares of the calls that make a large commit, and that are cancelled.
LARGE_CALLS, CANCELLATIONS = 0.01, 0.05
#: Shares of the writes of large commits that kill the process, and of commits that are disturbed.
KILLS, LOST_RESPONSES, REPEATS = 0.1, 0.03, 0.03


class Journal(zl.Replicated):
    entries: list[str] = []  # noqa: RUF012
    #: Too large for one transaction. All pages have the same stamp.
    pages: list[str] = []  # noqa: RUF012
    was_torn: bool = False

    @zl.command
    def append(self, entry: str, is_large: bool) -> int:
        self.was_torn = self.is_torn()
        self.entries.append(entry)
        if is_large:
            self.pages = [f"{len(self.entries):010}".ljust(10_000)] * 60
        return len(self.entries)

    def is_torn(self):
        return self.was_torn or len({page[:10] for page in self.pages}) > 1


def log(event, **fields):
    os.write(1, json.dumps({"event": event, "at": time.monotonic(), **fields}).encode() + b"\n")


def die():
    log("killed in a commit")
    os.kill(os.getpid(), signal.SIGKILL)


def plant_double_application():
    def deny(head, caller, number):
        if head.callers.get(caller) == number:
            log("planted")
        return False

    Head.has_commit = deny


def plant_partial_commit():
    commit = Writer.commit

    async def commit_half_and_die(writer, base, piece, *others):
        with contextlib.suppress(AttributeError):  # The pages are not split yet.
            entries, pages, was_torn = piece.children
            old, new = base.piece.children[1].piece.children, pages.piece.children
            if old != new:
                half = pages._replace(piece=pages.piece._replace(children=new[:9] + old[9:]))
                await commit(
                    writer, base, piece._replace(children=(entries, half, was_torn)), *others
                )
                log("planted")
                die()
        await commit(writer, base, piece, *others)

    Writer.commit = commit_half_and_die


PLANTS = {"double-application": plant_double_application, "partial-commit": plant_partial_commit}


def disturb(values, rng, folder):
    transact, watch_batches = values.transact, values.watch_batches
    repeats = []

    async def transact_badly(writes, **options):
        if len(repeats) > 1:
            late_writes, late_options = repeats.pop(0)
            with contextlib.suppress(zl.RevisionMismatch):
                await transact(late_writes, **late_options)
            log("repeated")
        revision = await transact(writes, **options)
        if any(key.endswith("/head") for key in writes):
            if rng.random() < REPEATS:
                repeats.append((writes, options))
            if rng.random() < LOST_RESPONSES:
                log("lost a response")
                raise zl.OutcomeUnknown("the response was lost")
        elif any("/part/" in key for key in writes):
            log(
                "wrote parts"
                if any(writes[key] for key in writes if "/part/" in key)
                else "deleted parts"
            )
            is_spared = (folder / "pad").exists() or (folder / "stop").exists()
            if rng.random() < KILLS and not is_spared:
                die()
        return revision

    async def watch_and_log(prefix):
        async with contextlib.aclosing(watch_batches(prefix)) as batches:
            yield await anext(batches)
            async for batch in batches:
                if batch.is_listing:
                    log("fell behind")
                yield batch

    values.transact = transact_badly
    values.watch_batches = watch_and_log


async def call_until_stopped(journal, name, rng, folder):
    for number in itertools.count():
        if (folder / "stop").exists():
            return
        entry, began = f"{name}.{number}", time.monotonic()
        is_padded = (folder / "pad").exists()
        is_read = not is_padded and rng.random() < 0.2
        try:
            if not is_read:
                log("began", entry=entry)
                call = journal.append(entry, is_padded or rng.random() < LARGE_CALLS)
                limit = rng.uniform(0, 0.01) if rng.random() < CANCELLATIONS else None
                position = await asyncio.wait_for(call, limit)
                log("appended", entry=entry, began=began, position=position)
            else:
                await journal.sync()
                log(
                    "read",
                    began=began,
                    length=len(journal.entries),
                    last=journal.entries[-1:],
                    is_torn=journal.is_torn(),
                )
        except TimeoutError:
            log("cancelled")
        except zl.NoLeader:
            if not is_read:
                log("refused", entry=entry)
        await asyncio.sleep(rng.uniform(0, 0.04))


async def main(folder, name, seed, token, servers, plant):
    rng = random.Random(f"{seed} {name}")
    if plant:
        PLANTS[plant]()
    async with zl.Client(servers=servers, token_file=token, data_dir=folder / "client") as client:
        disturb(client.values, rng, folder)
        async with client.replicated("journal", Journal) as journal:
            lanes = (f"{name}.{lane}" for lane in range(LANES))
            await asyncio.gather(*(call_until_stopped(journal, one, rng, folder) for one in lanes))
            log("stopped", name=name)
            while not (folder / "report").exists():  # noqa: ASYNC110
                await asyncio.sleep(0.1)
            await journal.sync()
            log("copy", entries=journal.entries, is_torn=journal.is_torn())


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("folder", type=Path)
    for word in ("name", "seed", "token"):
        parser.add_argument(word)
    parser.add_argument("servers", nargs="+")
    parser.add_argument("--plant", choices=PLANTS, help="a bug that the test must catch")
    asyncio.run(main(**vars(parser.parse_args())))

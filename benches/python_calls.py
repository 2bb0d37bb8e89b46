"""One call at a time from Python: the blocking client and an embedded node, beside their baselines.

The blocking client's baseline is the asyncio client, on three servers. The embedded single node's
is SQLite with a sync for each write. The floors are a bare round trip to another process, and one
sync. All callers take turns in each round; the result has medians and ranges, in microseconds.
"""

import argparse
import asyncio
import contextlib
import itertools
import sqlite3
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import zlayer_native as zl
from benches.floors import time_floors
from benches.peers.provenance import commit, require_optimised_core, write_result
from benches.peers.turns import shown, spread
from tests.cluster.support.servers import servers
from zlayer_native import blocking

#: Seconds for each figure of a round.
SECONDS = 0.4
#: Number of threads, and of asyncio tasks, that share one client.
CALLERS = 16
VALUE = bytes(100)
KEY = "bench/key"
#: Number of keys below each prefix.
LISTED = {"bench/list/": 5_000, "bench/long/": 50_000}
STORED = {f"{prefix}{n:05}": VALUE for prefix, count in LISTED.items() for n in range(count)}
BASELINES = {
    "blocking.Client": "Client",
    "Cluster": "SQLite",
    "blocking.Cluster": "SQLite",
    "mirror": "dict",
}

#: Microseconds by operation.
Times = dict[str, float]


def microseconds(call: Callable[[], object]) -> float:
    """Return the mean time of a call."""
    began, count = time.perf_counter(), 0
    while (elapsed := time.perf_counter() - began) < SECONDS:
        call()
        count += 1
    return elapsed / count * 1e6


async def async_microseconds(call: Callable[[], Awaitable[object]]) -> float:
    """Return the mean time of an awaited call."""
    began, count = time.perf_counter(), 0
    while (elapsed := time.perf_counter() - began) < SECONDS:
        await call()
        count += 1
    return elapsed / count * 1e6


def _shared(times: list[float]) -> float:
    """Return the time per call of all callers together, from each caller's own."""
    return 1 / sum(1 / each for each in times)


async def time_asyncio(opening: contextlib.AbstractAsyncContextManager[Any]) -> Times:
    """Time a `Client` or a `Cluster`."""
    async with opening as store:
        values: zl.KV = store.values
        if await values.get(KEY) is None:
            await values.put_many({**STORED, KEY: VALUE})

        async def listing(prefix: str) -> None:
            assert len([item async for item in values.items(prefix)]) == LISTED[prefix]

        calls: dict[str, Callable[[], Awaitable[object]]] = {
            "get": lambda: values.get(KEY),
            "put": lambda: values.put(KEY, VALUE),
            "list 5,000": lambda: listing("bench/list/"),
            "list 50,000": lambda: listing("bench/long/"),
        }
        times = {name: await async_microseconds(call) for name, call in calls.items()}
        for name in ("get", "put"):
            each = await asyncio.gather(*(async_microseconds(calls[name]) for _ in range(CALLERS)))
            times[f"{name}, {CALLERS} callers"] = _shared(each)
        return times


def time_blocking(opening: contextlib.AbstractContextManager[Any]) -> Times:
    """Time a `blocking.Client` or a `blocking.Cluster`."""
    with opening as store, ThreadPoolExecutor(CALLERS) as threads:
        values: blocking.KV = store.values
        assert values.get(KEY) is not None
        calls: dict[str, Callable[[], object]] = {
            "get": lambda: values.get(KEY),
            "put": lambda: values.put(KEY, VALUE),
            "list 5,000": lambda: list(values.items("bench/list/")),
            "list 50,000": lambda: list(values.items("bench/long/")),
        }
        times = {name: microseconds(call) for name, call in calls.items()}
        for name in ("get", "put"):
            each = [*threads.map(microseconds, [calls[name]] * CALLERS)]
            times[f"{name}, {CALLERS} callers"] = _shared(each)
        return times


def time_look_ups(values: Mapping[str, bytes]) -> Times:
    """Time local look-ups, a thousand at a time."""
    keys = [*STORED][:1000]
    return {"look-up": microseconds(lambda: [values[key] for key in keys]) / len(keys)}


def time_mirror(config: zl.Config) -> Times:
    """Time the look-ups of a mirror."""
    with blocking.Cluster.open(config) as cluster, cluster.values.mirror("bench/") as mirror:
        return time_look_ups(mirror)


def time_longest_delay(options: dict[str, Any]) -> Times:
    """Time the slowest call of a worker while another thread lists 50,000 keys.

    The calls share the connection and the thread of heartbeats and renewals, and also need the GIL,
    which those do not. So no heartbeat or renewal is delayed for longer.
    """
    with zl.Worker(**options) as worker, ThreadPoolExecutor(1) as thread:
        values = worker.values
        values.get(KEY)
        listings = thread.submit(lambda: [len(values.snapshot("bench/long/").items) for _ in "abc"])
        longest = 0.0
        while not listings.done():
            began = time.perf_counter()
            values.get(KEY, stale=True)
            longest = max(longest, time.perf_counter() - began)
        assert set(listings.result()) == {LISTED["bench/long/"]}
    return {"slowest call beside a listing": longest * 1e6}


def time_sqlite(path: Path) -> Times:
    """Time SQLite in WAL mode, with a sync for each write."""
    with contextlib.closing(sqlite3.connect(path)) as database:
        database.executescript(
            "pragma journal_mode=wal; pragma synchronous=full;"
            "create table if not exists kv (key text primary key, value blob)"
        )
        with database:
            rows = [*STORED.items(), (KEY, VALUE)]
            database.executemany("insert or ignore into kv values (?, ?)", rows)
        database.isolation_level = None
        # SQLite skips the sync if a write changes nothing.
        changes = ((b"%0100d" % number, KEY) for number in itertools.count())
        run = database.execute
        between = "select * from kv where key > ?1 and key < ?1 || '~'"
        calls: dict[str, Callable[[], object]] = {
            "get": lambda: run("select value from kv where key = ?", (KEY,)).fetchone(),
            "put": lambda: run("update kv set value = ? where key = ?", next(changes)),
            "list 5,000": lambda: run(between, ("bench/list/",)).fetchall(),
            "list 50,000": lambda: run(between, ("bench/long/",)).fetchall(),
        }
        return {name: microseconds(call) for name, call in calls.items()}


def measure(folder: Path, rounds: int) -> list[dict[str, Times]]:
    """Return each round's times by caller."""
    (folder / "servers").mkdir()
    config = zl.Config(data_dir=folder / "embedded")
    with servers(folder / "servers", real_times=True) as running:
        options = {
            "servers": [running.leader().workers],
            "token_file": running.token("--role", "client", "--allow", "kv:rw:bench/"),
            "data_dir": folder / "client",
        }
        worker_options = options | {
            "token_file": running.token("--allow", "kv:rw:bench/"),
            "data_dir": folder / "worker",
        }
        return [
            {
                "Client": asyncio.run(time_asyncio(zl.Client(**options))),
                "blocking.Client": time_blocking(blocking.Client(**options)),
                "Cluster": asyncio.run(time_asyncio(zl.Cluster.open(config))),
                "blocking.Cluster": time_blocking(blocking.Cluster.open(config)),
                "Worker": time_longest_delay(worker_options),
                "mirror": time_mirror(config),
                "dict": time_look_ups(STORED),
                "SQLite": time_sqlite(folder / "values.db"),
                "floors": time_floors(folder, SECONDS),
            }
            for _ in range(rounds)
        ]


def main() -> None:
    """Print the times and the ratios to the baselines, and write the result file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds_wanted = parser.parse_args().rounds
    require_optimised_core()
    with tempfile.TemporaryDirectory() as folder:
        rounds = measure(Path(folder), rounds_wanted)
    times = {
        caller: {name: spread(each[caller][name] for each in rounds) for name in names}
        for caller, names in rounds[0].items()
    }
    ratios = {
        f"{caller} over {baseline}": {
            name: spread(each[caller][name] / each[baseline][name] for each in rounds)
            for name in rounds[0][baseline]
        }
        for caller, baseline in BASELINES.items()
    }
    for caller, figures in (times | ratios).items():
        for name, found in figures.items():
            print(f"{caller}, {name}: {shown(found)}")
    write_result(
        "python-calls",
        "the time of one call from Python",
        {"commit": commit(), "microseconds": times, "ratios": ratios},
    )


if __name__ == "__main__":
    main()

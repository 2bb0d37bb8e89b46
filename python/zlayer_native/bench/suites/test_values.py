"""One call at a time in the serving process of a folder and in a guest, beside a synced SQLite."""

import asyncio
import contextlib
import itertools
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
lazy import sqlite3

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from zlayer_native import blocking
from zlayer_native.library.values.kv import KV
from zlayer_native.node.cluster.modes.open import Cluster
from zlayer_native.node.config import Config
from zlayer_native.system.files.deletion import delete_tree

VALUE = bytes(100)
KEY, PREFIX = "key", "listed/"
LISTED = {f"{PREFIX}{number:05}": VALUE for number in range(5_000)}
#: Calls that each round of `get` and `put` makes, which hides the cost of starting the event loop.
CALLS = 100

get = pytest.mark.benchmark(group=f"Values: {CALLS} gets, one at a time")
put = pytest.mark.benchmark(group=f"Values: {CALLS} puts, one at a time")
listing = pytest.mark.benchmark(group="Values: list 5,000 keys")
counter = pytest.mark.benchmark(group=f"Values: {CALLS} increments, one at a time")
lock = pytest.mark.benchmark(group=f"Locks: {CALLS} times lock and unlock")
many = pytest.mark.benchmark(group="Values: get 100 keys")
look_up = pytest.mark.benchmark(group=f"Values: {CALLS} local look-ups")


#: Serves a folder until its standard input ends.
_SERVE = """
import sys
from zlayer_native import blocking
with blocking.Cluster.open(data_dir=sys.argv[1]) as cluster:
    cluster.wait_ready()
    print(flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A folder that pytest does not keep: the logs are preallocated."""
    path = tmp_path_factory.mktemp("values")
    yield path
    delete_tree(path)


@pytest.fixture
def runner() -> Iterator[asyncio.Runner]:
    with asyncio.Runner() as running:
        yield running


@pytest.fixture
def values(runner: asyncio.Runner, folder: Path) -> Iterator[KV]:
    stack = contextlib.AsyncExitStack()
    cluster = runner.run(stack.enter_async_context(Cluster.open(Config(data_dir=folder))))
    runner.run(cluster.values.put_many({KEY: VALUE, **LISTED}))
    yield cluster.values
    runner.run(stack.aclose())


@pytest.fixture
def blocking_values(folder: Path) -> Iterator[blocking.KV]:
    with blocking.Cluster.open(Config(data_dir=folder)) as cluster:
        cluster.values.put_many({KEY: VALUE, **LISTED})
        yield cluster.values


@pytest.fixture
def guest(folder: Path) -> Iterator[blocking.Cluster]:
    command = [sys.executable, "-c", _SERVE, str(folder)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as serving:  # noqa: S603
        assert serving.stdout is not None
        assert serving.stdout.readline()
        with blocking.Cluster.open(data_dir=folder) as cluster:
            cluster.values.put_many({KEY: VALUE, **LISTED})
            yield cluster


@pytest.fixture
def database(folder: Path) -> Iterator[sqlite3.Connection]:
    module = pytest.importorskip("sqlite3")  # CPython can be built without it.
    with contextlib.closing(module.connect(folder / "values.db")) as opened:
        opened.executescript(
            "pragma journal_mode=wal; pragma synchronous=full;"
            "create table kv (key text primary key, value blob)"
        )
        with opened:
            opened.executemany("insert into kv values (?, ?)", [(KEY, VALUE), *LISTED.items()])
        opened.isolation_level = None
        yield opened


def _repeat(call: Callable[[], object]) -> object:
    return [call() for _ in range(CALLS)][-1]


async def _repeat_async(call: Callable[[], Awaitable[object]]) -> object:
    return [await call() for _ in range(CALLS)][-1]


@get
def test_get_asyncio(benchmark: BenchmarkFixture, runner: asyncio.Runner, values: KV) -> None:
    run = runner.get_loop().run_until_complete
    assert benchmark(lambda: run(_repeat_async(lambda: values.get(KEY)))).value == VALUE


@get
def test_get_blocking(benchmark: BenchmarkFixture, blocking_values: blocking.KV) -> None:
    assert benchmark(_repeat, lambda: blocking_values.get(KEY)).value == VALUE


@get
def test_get_guest(benchmark: BenchmarkFixture, guest: blocking.Cluster) -> None:
    assert benchmark(_repeat, lambda: guest.values.get(KEY)).value == VALUE


@get
def test_get_sqlite(benchmark: BenchmarkFixture, database: sqlite3.Connection) -> None:
    query = "select value from kv where key = ?"
    assert benchmark(_repeat, lambda: database.execute(query, (KEY,)).fetchone()) == (VALUE,)


@put
def test_put_asyncio(benchmark: BenchmarkFixture, runner: asyncio.Runner, values: KV) -> None:
    run = runner.get_loop().run_until_complete
    assert benchmark(lambda: run(_repeat_async(lambda: values.put(KEY, VALUE)))) > len(LISTED)


@put
def test_put_blocking(benchmark: BenchmarkFixture, blocking_values: blocking.KV) -> None:
    assert benchmark(_repeat, lambda: blocking_values.put(KEY, VALUE)) > len(LISTED)


@put
def test_put_guest(benchmark: BenchmarkFixture, guest: blocking.Cluster) -> None:
    assert benchmark(_repeat, lambda: guest.values.put(KEY, VALUE)) > 0


@put
def test_put_sqlite(benchmark: BenchmarkFixture, database: sqlite3.Connection) -> None:
    # SQLite skips the sync if a write changes nothing.
    rows = ((b"%0100d" % number, KEY) for number in itertools.count())
    update = "update kv set value = ? where key = ?"
    assert benchmark(_repeat, lambda: database.execute(update, next(rows)).rowcount) == 1


@many
def test_get_many_guest(benchmark: BenchmarkFixture, guest: blocking.Cluster) -> None:
    assert len(benchmark(guest.values.get_many, [*LISTED][:100])) == 100


@counter
def test_increment_guest(benchmark: BenchmarkFixture, guest: blocking.Cluster) -> None:
    assert benchmark(_repeat, lambda: guest.values.increment("counter")) >= CALLS


@lock
def test_lock_guest(benchmark: BenchmarkFixture, guest: blocking.Cluster) -> None:
    def lock_and_unlock() -> int:
        with guest.lock("lock") as held:
            return held.fence

    assert benchmark(_repeat, lock_and_unlock) > 0


@listing
def test_list_asyncio(benchmark: BenchmarkFixture, runner: asyncio.Runner, values: KV) -> None:
    async def count() -> int:
        return len([item async for item in values.items(PREFIX)])

    assert benchmark(lambda: runner.get_loop().run_until_complete(count())) == len(LISTED)


@listing
def test_list_blocking(benchmark: BenchmarkFixture, blocking_values: blocking.KV) -> None:
    assert len(benchmark(lambda: list(blocking_values.items(PREFIX)))) == len(LISTED)


@listing
def test_list_sqlite(benchmark: BenchmarkFixture, database: sqlite3.Connection) -> None:
    query = "select * from kv where key > ?"
    assert len(benchmark(lambda: database.execute(query, (PREFIX,)).fetchall())) == len(LISTED)


@look_up
def test_look_up_mirror(benchmark: BenchmarkFixture, blocking_values: blocking.KV) -> None:
    keys = [*LISTED][:CALLS]
    with blocking_values.mirror(PREFIX) as mirror:
        assert benchmark(lambda: [mirror[key] for key in keys]) == [VALUE] * CALLS


@look_up
def test_look_up_dict(benchmark: BenchmarkFixture) -> None:
    keys = [*LISTED][:CALLS]
    assert benchmark(lambda: [LISTED[key] for key in keys]) == [VALUE] * CALLS

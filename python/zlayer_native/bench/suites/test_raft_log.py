"""The Raft log from Python: durable puts of 100 bytes, next to the simplest code that syncs.

`raftlog`, `sqlite` and `plain_bytes` store the same bytes, and `plain_file` also encodes a key and
its value as JSON. The others go through a server, and include the event loop and applying the
entry. All sync before they return. The files are in pytest's temporary folder; choose the disk with
`--basetemp`, because a tmpfs does not sync.
"""

import asyncio
import base64
import contextlib
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.raft_log import RaftLog
from zlayer_native._bridge.server import Server
from zlayer_native.bench.server_options import server_options
from zlayer_native.bench.suites.plain_log import (
    PlainLog,
    PlainTrio,
    bytes_record,
    record,
    replay,
    replay_bytes,
)
from zlayer_native.bench.suites.rounds import measure
from zlayer_native.library.values.kv import KV
from zlayer_native.model.generated.server_options import ServerOptions
from zlayer_native.node.cluster.modes.open import Cluster
from zlayer_native.node.config import Config
from zlayer_native.node.temporary.reserved_ports import ReservedPorts
from zlayer_native.system.files.deletion import delete_tree
lazy from zlayer_native.bench.suites.sqlite_log import SqliteLog

type OpenSqlite = Callable[[], contextlib.closing[SqliteLog]]

GROUP, ENTRIES = 64, 5_000
DATA = bytes(100)
VALUE = base64.b64encode(DATA).decode()
BATCH = [(1, DATA)] * GROUP
KEYS = [f"key-{number}" for number in range(ENTRIES)]
#: Timeout in seconds for an election; far more than needed.
_ELECTION_SECS = 60.0

append = pytest.mark.benchmark(group="Raft log: append one entry")
group_commit = pytest.mark.benchmark(group="Raft log: group commit of 64 writes")
recovery = pytest.mark.benchmark(group="Raft log: recovery of 5,000 entries")
three_servers = pytest.mark.benchmark(group="Raft log: one commit of three servers")


class Servers:
    """Servers in this process, on an event loop that runs while they are called."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self._running: list[Server] = []

    def start(self, all_options: Sequence[ServerOptions]) -> Server:
        """Start servers; return their leader once it has applied its log."""
        return self.loop.run_until_complete(self._start(all_options))

    async def _start(self, all_options: Sequence[ServerOptions]) -> Server:
        for options in all_options:
            self._running.append(await Server.start(options))
        async with asyncio.timeout(_ELECTION_SECS):
            while True:
                for server in self._running:
                    status = parse(server.status())
                    if status["leader"] == status["node_id"]:
                        await server.read_barrier()
                        return server
                await asyncio.sleep(0.001)

    def put(self, server: Server, key: str) -> int:
        """Commit one write, and return its revision."""
        return self.loop.run_until_complete(_put(server, key))

    def put_together(self, server: Server, keys: Sequence[str]) -> list[int]:
        """Commit writes that are all in flight at once, and return their revisions."""
        return self.loop.run_until_complete(_put_together(server, keys))

    def stop(self) -> None:
        """Stop all servers."""
        while self._running:
            self.loop.run_until_complete(self._running.pop().stop())


async def _put(server: Server, key: str) -> int:
    return (await server.propose({"type": "put", "key": key, "value": VALUE}))["revision"]


async def _put_together(server: Server, keys: Sequence[str]) -> list[int]:
    return await asyncio.gather(*(_put(server, key) for key in keys))


def _copy_synced(source: str, target: str) -> None:
    """Copy a file, so that a later sync of it has nothing to write."""
    with Path(shutil.copy(source, target)).open("rb") as file:
        os.fsync(file.fileno())


@pytest.fixture
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A folder that pytest does not keep: the logs are preallocated."""
    path = tmp_path_factory.mktemp("log")
    yield path
    delete_tree(path)


@pytest.fixture
def servers(folder: Path) -> Iterator[Servers]:
    running = Servers()
    with contextlib.closing(running.loop):
        yield running
        running.stop()
        running.loop.run_until_complete(running.loop.shutdown_default_executor())


@pytest.fixture
def plain(folder: Path) -> Iterator[PlainLog]:
    with contextlib.closing(PlainLog(folder / "plain.log")) as log:
        yield log


@pytest.fixture
def log(folder: Path) -> Iterator[RaftLog]:
    with RaftLog(folder, bytes_max=1 << 40) as opened:
        yield opened


@pytest.fixture
def open_sqlite(folder: Path) -> OpenSqlite:
    pytest.importorskip("sqlite3")  # CPython can be built without it.
    return lambda: contextlib.closing(SqliteLog(folder / "log.db"))


@pytest.fixture
def values(servers: Servers, folder: Path) -> Iterator[KV]:
    """The key-value store of an embedded server, accessed through the public API."""
    run, stack = servers.loop.run_until_complete, contextlib.AsyncExitStack()
    cluster = run(stack.enter_async_context(Cluster.open(Config(data_dir=folder))))
    run(cluster.values.transact({KEYS[0]: DATA}))  # It waits for the feature level.
    yield cluster.values
    run(stack.aclose())


@append
def test_append_raftlog(benchmark: BenchmarkFixture, log: RaftLog) -> None:
    benchmark(log.append, 1, DATA)
    assert log.stats()["syncs"] >= len(log) > 0


@append
def test_append_sqlite(benchmark: BenchmarkFixture, open_sqlite: OpenSqlite) -> None:
    with open_sqlite() as table:
        benchmark(table.append_many, BATCH[:1])
        assert table.read(1, 2) == BATCH[:1]


@append
def test_append_plain_bytes(benchmark: BenchmarkFixture, plain: PlainLog, folder: Path) -> None:
    benchmark(lambda: plain.append([bytes_record(DATA)]))
    assert set(replay_bytes(folder / "plain.log")) == {DATA}


@append
def test_append(benchmark: BenchmarkFixture, servers: Servers, folder: Path) -> None:
    server = servers.start(server_options(folder))
    first = servers.put(server, KEYS[0])
    assert benchmark(servers.put, server, KEYS[0]) > first


@append
def test_append_plain_file(benchmark: BenchmarkFixture, plain: PlainLog, folder: Path) -> None:
    benchmark(lambda: plain.append([record(KEYS[0], VALUE)]))
    assert replay(folder / "plain.log") == {KEYS[0]: VALUE}


@group_commit
def test_group_commit_raftlog(benchmark: BenchmarkFixture, log: RaftLog) -> None:
    benchmark(log.append_many, BATCH)
    assert log.stats()["syncs"] >= len(log) / GROUP > 0


@group_commit
def test_group_commit_sqlite(benchmark: BenchmarkFixture, open_sqlite: OpenSqlite) -> None:
    with open_sqlite() as table:
        benchmark(table.append_many, BATCH)
        assert table.read(1, GROUP + 1) == BATCH


@group_commit
def test_group_commit_plain_bytes(
    benchmark: BenchmarkFixture, plain: PlainLog, folder: Path
) -> None:
    benchmark(lambda: plain.append([bytes_record(data) for _, data in BATCH]))
    assert set(replay_bytes(folder / "plain.log")) == {DATA}


@group_commit
def test_group_commit_put_many(benchmark: BenchmarkFixture, servers: Servers, values: KV) -> None:
    contents = dict.fromkeys(KEYS[:GROUP], DATA)
    revisions = benchmark(lambda: servers.loop.run_until_complete(values.put_many(contents)))
    assert len(set(revisions.values())) == GROUP


@group_commit
def test_group_commit_put_tasks(benchmark: BenchmarkFixture, servers: Servers, values: KV) -> None:
    async def put_each() -> list[int]:
        return await asyncio.gather(*(values.put(key, DATA) for key in KEYS[:GROUP]))

    assert len(set(benchmark(lambda: servers.loop.run_until_complete(put_each())))) == GROUP


@group_commit
def test_group_commit(benchmark: BenchmarkFixture, servers: Servers, folder: Path) -> None:
    server = servers.start(server_options(folder))
    first = servers.put(server, KEYS[0])
    assert min(benchmark(servers.put_together, server, KEYS[:GROUP])) > first


@group_commit
@pytest.mark.parametrize("syncs", [1, GROUP], ids=["one sync", "a sync each"])
def test_group_commit_plain_file(
    benchmark: BenchmarkFixture, plain: PlainLog, folder: Path, syncs: int
) -> None:
    def commit() -> None:
        for first in range(syncs):
            plain.append(record(key, VALUE) for key in KEYS[first:GROUP:syncs])

    benchmark(commit)
    assert len(replay(folder / "plain.log")) == GROUP


@recovery
@pytest.mark.parametrize("wanted", [1, ENTRIES], ids=["open", "open and read all"])
def test_recovery_raftlog(
    benchmark: BenchmarkFixture, log: RaftLog, folder: Path, wanted: int
) -> None:
    """Opening checks every entry. Unlike its rivals, it reads the disk and not the page cache."""
    for _ in range(ENTRIES):
        log.append(1, DATA)
    log.close()  # Opening checks the same entries after a crash as after a clean close.

    def recover() -> list[tuple[int, bytes]]:
        with RaftLog(folder) as recovered:
            return recovered.read(ENTRIES + 1 - wanted)

    assert benchmark(recover) == [(1, DATA)] * wanted


@recovery
def test_recovery_sqlite(benchmark: BenchmarkFixture, open_sqlite: OpenSqlite) -> None:
    """After a clean close, which leaves SQLite nothing to replay or check."""
    with open_sqlite() as table:
        table.append_many([(1, DATA)] * ENTRIES)

    def recover() -> list[tuple[int, bytes]]:
        with open_sqlite() as recovered:
            return recovered.read(1, ENTRIES + 1)

    assert len(benchmark(recover)) == ENTRIES


@recovery
def test_recovery_plain_bytes(benchmark: BenchmarkFixture, plain: PlainLog, folder: Path) -> None:
    plain.append([bytes_record(DATA)] * ENTRIES)
    assert len(benchmark(replay_bytes, folder / "plain.log")) == ENTRIES


@recovery
def test_recovery(benchmark: BenchmarkFixture, servers: Servers, folder: Path) -> None:
    """The whole start of a server's core, from the files that a crash would leave."""
    (options,) = server_options(folder)
    server, control = servers.start([options]), Path(options["control_dir"])
    for key in KEYS:  # One at a time, so that each is an entry.
        servers.put(server, key)
    # An unfinished file may be renamed meanwhile, and recovery ignores it.
    shutil.copytree(control, folder / "crashed", ignore=shutil.ignore_patterns("*.tmp"))

    def prepare() -> tuple[list[ServerOptions]]:
        servers.stop()
        delete_tree(control)
        shutil.copytree(folder / "crashed", control, copy_function=_copy_synced)
        return ([options],)

    recovered = measure(benchmark, servers.start, prepare, rounds=10)
    assert recovered.value(KEYS[0]) is not None
    assert recovered.value(KEYS[-1]) is not None


@recovery
def test_recovery_plain_file(benchmark: BenchmarkFixture, plain: PlainLog, folder: Path) -> None:
    plain.append(record(key, VALUE) for key in KEYS)
    assert len(benchmark(replay, folder / "plain.log")) == ENTRIES


@three_servers
def test_commit_of_three(benchmark: BenchmarkFixture, servers: Servers, folder: Path) -> None:
    ports = ReservedPorts()
    try:
        leader = servers.start(server_options(folder, [ports.port() for _ in range(3)]))
    finally:
        ports.release()
    first = servers.put(leader, KEYS[0])
    assert benchmark(servers.put, leader, KEYS[0]) > first


@three_servers
def test_commit_of_three_plain_files(benchmark: BenchmarkFixture, folder: Path) -> None:
    with contextlib.closing(PlainTrio(folder)) as trio:
        benchmark(lambda: trio.commit(record(KEYS[0], VALUE)))
    assert [replay(folder / f"{n}.log") for n in (1, 2, 3)] == [{KEYS[0]: VALUE}] * 3

"""The Raft log from Python: durable puts of 100 bytes, each beside the plainest code that syncs.

Our figures include the event loop, the call into Rust and applying the entry. The files are in
pytest's temporary folder; choose the disk with `--basetemp`, because a tmpfs does not sync.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import os
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.bench.server_options import server_options
from zlayer_native.bench.suites.plain_log import PlainLog, PlainTrio, record, replay
from zlayer_native.bench.suites.rounds import measure
from zlayer_native.model.generated.server_options import ServerOptions
from zlayer_native.node.temporary.reserved_ports import ReservedPorts
from zlayer_native.system.time_limits import time_limit

GROUP, ENTRIES = 64, 5_000
VALUE = base64.b64encode(bytes(100)).decode()
KEYS = [f"key-{number}" for number in range(ENTRIES)]
#: Seconds for an election. Chosen: far beyond every one.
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

    def start(self, each: Sequence[ServerOptions]) -> Server:
        """Start servers; return their leader once it has applied its log."""
        return self.loop.run_until_complete(self._start(each))

    async def _start(self, each: Sequence[ServerOptions]) -> Server:
        for options in each:
            self._running.append(await Server.start(options))
        async with time_limit(_ELECTION_SECS):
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
    shutil.rmtree(path)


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
        shutil.rmtree(control)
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

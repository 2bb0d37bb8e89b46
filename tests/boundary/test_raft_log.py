"""The Python API of `RaftLog`: comparison with a list, use from threads, and errors."""

import asyncio
import base64
import contextlib
import ctypes
import itertools
import os
import shutil
import tempfile
import zlib
from array import array
from collections import UserList, deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

import zlayer_native as zl
from tests.boundary.raft_log_files import contents
from tests.boundary.scripts import run_script
from zlayer_native._bridge.server import Server
from zlayer_native.bench.server_options import server_options

LARGEST = b"x" * (1 << 20)
INDICES = st.integers(0, 15)
NUMBERS = st.integers(0, 2**64 - 1)
#: A segment of release 0.4.0 with each kind of record, compressed. It is never changed.
STORED = (
    "eNqL8gl39OHlkmJkYGAAYQYkGh1wM2gkKgQlppX45KdrMoyCUTAKRsEoGAWjYBSMglEwCkbBKBgFo2AogMOpN1dE+TgZ"
    "gvr7mmh9fxB9iveJuiqQFkEaEGAkYCbMPC+ofiYkfdPTfNvdgLQgIwMzA+ZwA4hOhKlH1pcE4zAjCSaj2icBNR9ZiVbE"
    "zUgRIC3ECDeOHSYN02cFVceCpI+3t+yyGcTfcLdhGMCIHhKMWMNBAWoeK5KqhB5vFhkgLcyIMJcBzd/I/gKpZ0PSX7J5"
    "WhPUX8yjqXgUUAIAdPolpQ=="
)


class AgainstAList(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.folder = tempfile.TemporaryDirectory()
        self.log = zl.RaftLog(self.folder.name)
        #: By index, the purged ones too.
        self.entries = [(0, b"")]
        self.first = 1
        self.vote: tuple[int, int | None] = (0, None)

    def teardown(self) -> None:
        self.log.close()
        self.folder.cleanup()

    @rule(data=st.binary(), index=st.none() | INDICES)
    def append(self, data: bytes, index: int | None) -> None:
        term = self.entries[-1][0]
        with gap_if(index not in (None, len(self.entries))):
            assert self.log.append(term, data, index=index) == len(self.entries)
            self.entries.append((term, data))

    @rule(steps=st.lists(st.tuples(st.integers(0, 2), st.binary()), max_size=6))
    def append_many(self, steps: list[tuple[int, bytes]]) -> None:
        start = len(self.entries)
        for rise, data in steps:
            self.entries.append((self.entries[-1][0] + rise, data))
        assert self.log.append_many(self.entries[start:], index=start) == len(self.entries) - 1

    @rule(start=INDICES | NUMBERS, stop=INDICES | NUMBERS)
    def read(self, start: int, stop: int) -> None:
        with gap_if(start < self.first):
            assert self.log.read(start, stop) == self.entries[start:stop]
        with gap_if(not self.first - 1 <= start < len(self.entries)):
            assert self.log.term_at(start) == self.entries[start][0]

    @rule(index=INDICES | NUMBERS)
    def truncate(self, index: int) -> None:
        with gap_if(index + 1 < self.first):
            self.log.truncate_after(index)
            del self.entries[index + 1 :]

    @rule(index=INDICES)
    def purge(self, index: int) -> None:
        with gap_if(index >= len(self.entries)):
            self.log.purge_through(index)
            self.first = max(self.first, index + 1)

    @rule(count=st.integers(1, 2))
    def skip(self, count: int) -> None:
        term = self.entries[-1][0] + 1
        self.entries += [(term, b"")] * count
        self.first = len(self.entries)
        self.log.purge_through(self.first - 1, term=term)

    @rule(vote=st.tuples(NUMBERS, st.none() | NUMBERS))
    def save_vote(self, vote: tuple[int, int | None]) -> None:
        self.log.save_vote(*vote)
        self.vote = vote

    @rule()
    def reopen(self) -> None:
        self.log.close()
        self.log = zl.RaftLog(self.folder.name)

    @invariant()
    def agrees(self) -> None:
        log, kept = self.log, self.entries[self.first :]
        assert (log.read(), len(log), log.vote) == (kept, len(kept), self.vote)
        assert (log.first_index, log.last_index) == (self.first, len(self.entries) - 1)


TestAgainstAList = AgainstAList.TestCase
TestAgainstAList.settings = settings(deadline=None, max_examples=40, stateful_step_count=30)


def gap_if(is_expected: bool) -> contextlib.AbstractContextManager[Any]:
    return pytest.raises(zl.RaftLogGap) if is_expected else contextlib.nullcontext()


def test_a_log_of_the_first_release_opens(tmp_path: Path) -> None:
    (tmp_path / f"{1:010}-{1:020}.wal").write_bytes(zlib.decompress(base64.b64decode(STORED)))
    with zl.RaftLog(tmp_path) as log:
        assert (log.first_index, log.read(), log.vote) == (2, [(2, b"b")], (3, None))


def test_threads_keep_what_was_acknowledged_through_a_close(tmp_path: Path) -> None:
    log, acknowledged = zl.RaftLog(tmp_path), {}

    def append(number: int) -> None:
        with contextlib.suppress(zl.Closed):
            acknowledged[log.append(1, b"%d" % number)] = (1, b"%d" % number)
        if number == 200:
            log.close()

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(append, range(400)))
    assert len(acknowledged) > 190
    with zl.RaftLog(tmp_path) as reopened:
        assert dict(enumerate(reopened.read(), 1)) == acknowledged
    with pytest.raises(zl.Closed, match=str(tmp_path)):
        log.read()


def test_a_second_opener_and_a_forked_child_are_refused(tmp_path: Path) -> None:
    code = """
        import os, sys, zlayer_native as zl

        def attempt(call):
            try:
                call()
            except zl.ZLayerError as error:
                print(type(error).__name__)

        with zl.RaftLog(sys.argv[1]) as log:
            attempt(lambda: zl.RaftLog(sys.argv[1]))
            if not os.fork():
                attempt(lambda: log.append(1, b"child"))
                log.close()
                attempt(lambda: zl.RaftLog(sys.argv[1]))
                sys.exit()
            os.wait()
            print(log.append(1, b"parent"))
    """
    printed = run_script(code, tmp_path).output.split()
    assert printed == ["RaftLogInUse", "ForkedProcess", "RaftLogInUse", "1"]


@pytest.mark.parametrize(
    "handle_files",
    [
        lambda folder: shutil.copytree(folder, folder.with_name("copy")),
        lambda folder: (folder / "LOCK").write_text(""),
        lambda folder: (folder / "LOCK").unlink(),
        lambda folder: zl.RaftLog(folder, read_only=True).close(),
    ],
)
def test_the_owner_keeps_the_lock_whatever_it_does_with_the_files(
    tmp_path: Path, handle_files: Callable[[Path], object]
) -> None:
    folder = tmp_path / "log"
    with zl.RaftLog(folder):
        handle_files(folder)
        second = run_script("import sys, zlayer_native as zl; zl.RaftLog(sys.argv[1])", folder)
    assert "RaftLogInUse" in second.errors


def test_a_forked_child_does_not_keep_the_lock_of_its_dead_parent(tmp_path: Path) -> None:
    code = """
        import os, sys, zlayer_native as zl

        started, has_started = os.pipe()
        released, release = os.pipe()
        if not (owner := os.fork()):
            log = zl.RaftLog(sys.argv[1])
            if not os.fork():
                os.close(release)
                os.write(has_started, b"+")
                os.read(released, 1)
            os._exit(0)
        os.waitpid(owner, 0)
        os.read(started, 1)
        print(zl.RaftLog(sys.argv[1]).append(1, b"successor"))
    """
    ended = run_script(code, tmp_path)
    assert ended.output.split() == ["1"], ended.errors


def test_a_read_stops_at_max_bytes_but_returns_one_entry(tmp_path: Path) -> None:
    with zl.RaftLog(tmp_path) as log:
        log.append_many([(1, b"x" * 30_000)] * 10)
        counts = [len(log.read(2, 9, max_bytes=n)) for n in (0, 59_999, 60_000, 150_000, 2**64 - 1)]
        assert counts == [1, 1, 2, 5, 7]
        assert log.read(11, max_bytes=1) == []


def test_data_is_any_buffer_and_a_pair_is_any_sequence(tmp_path: Path) -> None:
    buffers = [
        memoryview(b"a-b-")[::2],
        array("H", b"ab"),
        (ctypes.c_char * 2)(b"a", b"b"),
        bytearray(b"ab"),
    ]
    with zl.RaftLog(tmp_path) as log:
        for buffer in buffers:
            log.append(1, buffer)
        log.append_many(iter([[1, b"ab"], deque([True, buffers[0]]), UserList([1, b"ab"])]))
        log.append(1, array("Q"))
        assert log.read() == [(1, b"ab")] * 7 + [(1, b"")]
        not_pairs: list[Any] = [[1], [1, b"a", b"b"], {1: b"a", 2: b"b"}, {1, b"a"}, "ab", None]
        for entry in not_pairs:
            with pytest.raises(TypeError, match=r"entries\[0\] is not"):
                log.append_many([entry])


def test_an_endless_or_failing_iterable_appends_nothing(tmp_path: Path) -> None:
    def interrupted() -> Iterator[tuple[int, bytes]]:
        yield 1, b"a"
        raise KeyboardInterrupt

    with zl.RaftLog(tmp_path) as log:
        with pytest.raises(zl.EntryTooLarge, match="fewer entries"):
            log.append_many(itertools.repeat((1, LARGEST)))
        with pytest.raises(KeyboardInterrupt):
            log.append_many(interrupted())
        assert log.append_many([]) == 0


async def test_a_server_and_a_log_refuse_each_others_folder(tmp_path: Path) -> None:
    (options,) = server_options(tmp_path)
    control = Path(options["control_dir"])
    server = await Server.start(options)
    try:
        with pytest.raises(zl.NotARaftLog, match="log of a server, node 1"):
            zl.RaftLog(control)
        with pytest.raises(zl.NotARaftLog, match="log of a server, node 1"):
            zl.RaftLog(control, read_only=True)
    finally:
        await server.stop()
    before = contents(tmp_path)
    for folder in (control, control.parent):
        with pytest.raises(zl.NotARaftLog, match="choose a new or empty folder"):
            zl.RaftLog(folder)
        with pytest.raises(zl.NotARaftLog, match="never a server's"):
            zl.RaftLog.repair(folder)
    assert contents(tmp_path) == before
    zl.RaftLog(tmp_path / "log").close()
    with pytest.raises(zl.CoreError, match="a RaftLog"):
        await Server.start({**options, "control_dir": str(tmp_path / "log")})


def test_a_programs_own_files_stay(tmp_path: Path) -> None:
    zl.RaftLog(tmp_path).close()
    (own := tmp_path / "snapshot.tmp").write_text("mine")
    zl.RaftLog(tmp_path).close()
    with pytest.raises(zl.RaftLogFailed, match="Not a directory"):
        zl.RaftLog(own)
    assert own.read_text() == "mine"


@pytest.mark.parametrize("damaged", [b"first", b"last"])
def test_damage_is_refused_and_left_as_it_is(tmp_path: Path, damaged: bytes) -> None:
    with zl.RaftLog(tmp_path) as log:
        log.append(1, b"first")
        log.append(1, b"last")
    (segment,) = tmp_path.glob("*.wal")
    segment.write_bytes(segment.read_bytes().replace(damaged, damaged.upper()))
    before = contents(tmp_path)
    with pytest.raises(zl.RaftLogDamaged, match=f"{segment} is damaged at offset"):
        zl.RaftLog(tmp_path)
    assert contents(tmp_path) == before


def test_a_torn_append_is_dropped_whole(tmp_path: Path) -> None:
    with zl.RaftLog(tmp_path / "log") as log:
        log.append(1, b"kept")
        log.append_many([(1, b"whole"), (1, b"t" * 2000)])
        crashed = shutil.copytree(tmp_path / "log", tmp_path / "crashed")
    (segment,) = crashed.glob("*.wal")
    segment.write_bytes(segment.read_bytes().replace(b"t" * 2000, bytes(2000)))
    with zl.RaftLog(crashed) as log:
        assert log.read() == [(1, b"kept")]


def test_a_purge_deletes_segments_and_a_lost_one_is_noticed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with zl.RaftLog(".") as log:
        monkeypatch.undo()
        log.save_vote(7, 0)
        log.append_many([(1, LARGEST)] * 8)  # These fill a segment of their own.
        log.purge_through(1)
    with zl.RaftLog(tmp_path) as log:
        assert (len(log), log.vote) == (7, (7, 0))
    with_entries, _ = sorted(tmp_path.glob("*.wal"))
    with_entries.unlink()
    with pytest.raises(zl.RaftLogDamaged, match="oldest segment is missing"):
        zl.RaftLog(tmp_path)


def test_a_refused_call_changes_nothing(tmp_path: Path) -> None:
    refused: list[tuple[Any, type[Exception], str]] = [
        ([(2, LARGEST + b"x")], zl.EntryTooLarge, "an entry of 1048577 bytes"),
        ([(2, LARGEST)] * 32, zl.EntryTooLarge, "fewer entries"),
        ([(2, LARGEST)], zl.RaftLogFull, "bytes_max"),
        ([(1, b"")], ValueError, "entry 3 can't have term 1"),
        ([(2, "text")], TypeError, "must be bytes, not str"),
        ([b"ab"], TypeError, r"entries\[1\] is not a tuple"),
    ]
    with zl.RaftLog(tmp_path, bytes_max=1000) as log:
        log.append(2, bytearray(b"kept"))
        before = log.stats()
        for entries, kind, message in refused:
            with pytest.raises(kind, match=message):
                log.append_many([(2, b"valid"), *entries])
        for index, term in [(1, 3), (5, 1), (2**64 - 1, 2)]:
            with pytest.raises(ValueError, match=f"(entry|index) {index} "):
                log.purge_through(index, term=term)
        assert (log.read(), log.stats()) == ([(2, b"kept")], before)


def test_a_server_does_not_start_on_a_log_that_was_cut_after_a_clean_stop(tmp_path: Path) -> None:
    (options,) = server_options(tmp_path)

    async def start_and_stop() -> None:
        await (await Server.start(options)).stop()

    asyncio.run(start_and_stop())
    os.truncate(max(Path(options["control_dir"]).glob("*.wal")), 4096)
    with pytest.raises(zl.CoreError, match="when it was closed"):
        asyncio.run(start_and_stop())

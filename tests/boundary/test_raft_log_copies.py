"""Backups of a `RaftLog`, and opening one read-only."""

import contextlib
import shutil
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.boundary.raft_log_files import contents, disk_limit


def entry(index: int, size: int) -> tuple[int, bytes]:
    return 1, b"%d" % index * size


@contextlib.contextmanager
def appending(log: zl.RaftLog, size: int, kept: int) -> Iterator[Callable[[], int]]:
    """Append and purge in a thread. Yields a function that waits for one more acknowledgement."""
    acknowledged, stop, appended = 0, threading.Event(), threading.Event()

    def write() -> None:
        nonlocal acknowledged
        while not stop.is_set():
            acknowledged = log.append(*entry(acknowledged + 1, size))
            appended.set()
            if acknowledged % kept == 0:
                log.purge_through(acknowledged - kept)

    def next_acknowledged() -> int:
        appended.clear()
        while not appended.wait(0.1):
            assert not writer.done(), writer.exception()
        return acknowledged

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield next_acknowledged
        finally:
            stop.set()
    writer.result()


def check_copy(copy: zl.RaftLog, acknowledged: int, size: int) -> None:
    assert copy.last_index >= acknowledged
    indices = range(copy.first_index, copy.last_index + 1)
    assert copy.read() == [entry(index, size) for index in indices]
    assert copy.vote == (3, 2)


def test_200_backups_during_appends_have_all_that_was_acknowledged(tmp_path: Path) -> None:
    with zl.RaftLog(tmp_path / "log") as log:
        log.save_vote(3, 2)
        with appending(log, size=100, kept=50) as next_acknowledged:
            for _ in range(200):
                acknowledged = next_acknowledged()
                log.backup(tmp_path / "backup")
                with zl.RaftLog(tmp_path / "backup") as copy:
                    check_copy(copy, acknowledged, size=100)
                shutil.rmtree(tmp_path / "backup")


@pytest.mark.parametrize("size", [10, 100_000])
def test_a_log_in_use_opens_read_only(tmp_path: Path, size: int) -> None:
    """With the large entries, segments are created and deleted during the reads."""
    with zl.RaftLog(tmp_path) as log:
        log.save_vote(3, 2)
        with appending(log, size, kept=5) as next_acknowledged:
            for _ in range(30):
                acknowledged = next_acknowledged()
                with zl.RaftLog(tmp_path, read_only=True) as reader:
                    check_copy(reader, acknowledged, size)


def test_a_read_only_log_changes_no_byte_even_of_a_torn_tail(tmp_path: Path) -> None:
    with zl.RaftLog(tmp_path / "log") as log:
        log.append(1, b"kept")
        log.append(1, b"t" * 2000)
        crashed = shutil.copytree(tmp_path / "log", tmp_path / "crashed")
    (crashed / "LOCK").unlink()
    (segment,) = crashed.glob("*.wal")
    segment.write_bytes(segment.read_bytes().replace(b"t" * 2000, bytes(2000)))
    before = contents(crashed)
    with zl.RaftLog(crashed, read_only=True) as reader:
        assert reader.read() == [(1, b"kept")]
        changes: list[Callable[[], object]] = [
            lambda: reader.append(1, b""),
            lambda: reader.truncate_after(0),
            lambda: reader.purge_through(1),
            lambda: reader.save_vote(1),
        ]
        for change in changes:
            with pytest.raises(zl.RaftLogReadOnly):
                change()
        reader.backup(tmp_path / "backup")
    with pytest.raises(zl.Closed):
        reader.read()
    assert contents(crashed) == before
    with zl.RaftLog(tmp_path / "backup") as copy:
        assert copy.append(1, b"next") == 2


def test_read_only_creates_no_log(tmp_path: Path) -> None:
    for folder in (tmp_path, tmp_path / "missing"):
        with pytest.raises(zl.NotARaftLog, match="holds no log"):
            zl.RaftLog(folder, read_only=True)
    assert not [*tmp_path.iterdir()]


def test_a_backup_overwrites_nothing(tmp_path: Path) -> None:
    with zl.RaftLog(tmp_path / "log") as log:
        (tmp_path / "backup").mkdir()
        log.backup(tmp_path / "backup")
        log.append(1, b"later")
        before = contents(tmp_path)
        for folder in (tmp_path, tmp_path / "log", tmp_path / "backup"):
            with pytest.raises(zl.FolderNotEmpty, match="new or empty folder"):
                log.backup(folder)
        assert contents(tmp_path) == before


def test_a_failed_backup_leaves_nothing(tmp_path: Path) -> None:
    with zl.RaftLog(tmp_path / "log") as log:
        log.append_many([(1, b"x" * 100_000)] * 3)
        with disk_limit(200_000), pytest.raises(zl.RaftLogFailed, match="No backup was made"):
            log.backup(tmp_path / "backup")
        assert not (tmp_path / "backup").exists()
        assert log.append(1, b"next") == 4

"""The disk space and the memory of a `RaftLog`, and its behaviour on a full disk."""

import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.boundary.scripts import run_script

MIB = 1 << 20
ROOT = Path(__file__).parents[2]


def disk_bytes(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.iterdir())


def run_on_small_disk(folder: Path, size: str, code: str) -> None:
    """Run `code` in its own mount namespace, with a tmpfs of this size at `sys.argv[1]`."""
    mount = ["unshare", "-rm", "sh", "-c", f'mount -t tmpfs -o size={size} none "$0" && exec "$@"']
    if subprocess.run([*mount, folder, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs a mount namespace, which this system does not allow")
    command = [*mount, str(folder), sys.executable, "-c", textwrap.dedent(code), str(folder)]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr


@pytest.mark.parametrize("seed", range(3))
def test_random_calls_on_a_disk_that_fills_agree_with_a_list(tmp_path: Path, seed: int) -> None:
    code = f"""
        import sys
        from tests.boundary.raft_log_full_disk import check_against_a_list
        check_against_a_list(sys.argv[1], seed={seed}, steps=400)
    """
    run_on_small_disk(tmp_path, "24m", code)


@pytest.mark.parametrize("size", ["1m", "20m"])
@pytest.mark.parametrize("is_reopened", [False, True])
def test_a_log_that_filled_its_disk_can_be_drained_and_refilled(
    tmp_path: Path, size: str, is_reopened: bool
) -> None:
    code = f"""
        import contextlib, sys, zlayer_native as zl
        log, counts = zl.RaftLog(sys.argv[1]), []
        for _ in range(3):
            for size in (50_000, 3_000):
                with contextlib.suppress(zl.RaftLogFailed):
                    while True:
                        log.append(1, b"x" * size)
            if {is_reopened}:
                log.close()
                log = zl.RaftLog(sys.argv[1])
            counts.append(sum(len(data) == 50_000 for _, data in log.read()))
            log.purge_through(log.first_index)
            log.purge_through(log.last_index)
        assert min(counts) > 0.6 * counts[0] > 5, counts
    """
    run_on_small_disk(tmp_path, size, code)


_FULL_DISK = """
        import contextlib, os, shutil, sys, tempfile, zlayer_native as zl
        folder, other = f"{sys.argv[1]}/log", f"{sys.argv[1]}/other"

        def fill_disk(log):
            with contextlib.suppress(OSError), open(other, "ab", buffering=0) as file:
                while True:
                    file.write(bytes(4096))
            with contextlib.suppress(zl.RaftLogFailed):
                while True:
                    log.append(log.term_at(log.last_index), b"x" * 1000)

        def state(log):
            return log.first_index, log.read(), log.vote

        def check_copies(log):
            with zl.RaftLog(folder, read_only=True) as reader:
                assert state(reader) == state(log)
            with tempfile.TemporaryDirectory() as crashed:
                with zl.RaftLog(shutil.copytree(folder, f"{crashed}/log")) as copy:
                    assert state(copy) == state(log)
"""


@pytest.mark.parametrize("entry_bytes", [10, 3_000])
def test_a_queue_on_a_full_disk_is_purged_one_entry_at_a_time(tmp_path, entry_bytes):
    code = f"""
        log = zl.RaftLog(folder)
        for _ in range(40):
            log.append_many([(1, bytes({entry_bytes}))] * 100)
        fill_disk(log)
        for index in range(1, log.last_index + 1):
            log.purge_through(index)
            if index % 900 == 0:
                check_copies(log)
                log.close()
                log = zl.RaftLog(folder)
                assert log.first_index == index + 1
        assert len(log) == 0
        check_copies(log)
    """
    run_on_small_disk(tmp_path, "16m", _FULL_DISK + code)


def test_changes_beyond_the_reserve_survive_a_repair_and_later_appends(tmp_path):
    code = """
        log = zl.RaftLog(folder)
        log.append_many([(1, os.urandom(500)) for _ in range(3_000)])
        fill_disk(log)
        for term in range(1, 1_001):
            log.save_vote(term, 7)
            log.truncate_after(log.last_index - 1)
        log.purge_through(10)
        check_copies(log)

        with tempfile.TemporaryDirectory() as root:
            damaged = shutil.copytree(folder, f"{root}/log")
            with open(f"{damaged}/WAL-END", "r+b") as file:
                file.seek(4096 + 512 + 40)
                file.write(b"damage")
            try:
                zl.RaftLog(damaged)
                raise AssertionError("the loss of acknowledged changes was not reported")
            except zl.RaftLogDamaged:
                assert zl.RaftLog.repair(damaged).may_have_lost_vote

            damaged = shutil.copytree(folder, f"{root}/second")
            with open(f"{damaged}/{min(os.listdir(damaged))}", "r+b") as file:
                file.write(b"damage")
            assert zl.RaftLog.repair(damaged).lost == []
            with zl.RaftLog(damaged) as repaired:
                assert state(repaired) == state(log)

        os.remove(other)
        log.append(1_000, b"in place of a truncated entry")
        check_copies(log)
        fill_disk(log)
        for term in range(1_001, 2_001):
            log.save_vote(term, 7)
        log.purge_through(log.last_index + 5, term=2_000)
        check_copies(log)
    """
    run_on_small_disk(tmp_path, "4m", _FULL_DISK + code)


def test_threads_keep_exactly_the_acknowledged_entries_on_a_full_disk(tmp_path: Path) -> None:
    code = """
        import contextlib, sys, zlayer_native as zl
        from concurrent.futures import ThreadPoolExecutor
        log, acknowledged = zl.RaftLog(sys.argv[1]), {}

        def append(number):
            data = b"%d" % number * (5_000 if number % 3 else 1)
            with contextlib.suppress(zl.RaftLogFailed):
                acknowledged[log.append(1, data)] = (1, data)

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(append, range(600)))
        assert 50 < len(acknowledged) < 600
        assert dict(enumerate(log.read(), 1)) == acknowledged
        log.close()
        assert dict(enumerate(zl.RaftLog(sys.argv[1]).read(), 1)) == acknowledged
    """
    run_on_small_disk(tmp_path, "2m", code)


def test_truncated_entries_do_not_stay_on_disk(tmp_path: Path) -> None:
    with zl.RaftLog(tmp_path, bytes_max=2 * MIB) as log:
        log.save_vote(4, 1)
        log.append_many([(1, b"purged"), (1, b"kept")])
        log.purge_through(1)
        for _ in range(40):
            log.append(2, b"x" * MIB)
            assert disk_bytes(tmp_path) <= 3 * MIB + 2 * 8 * MIB
            log.truncate_after(2)
        log.append(3, b"last")
        log.purge_through(2)
    with zl.RaftLog(tmp_path) as log:
        assert (log.read(), log.term_at(2), log.vote) == ([(3, b"last")], 1, (4, 1))


def test_a_purge_frees_the_space_of_a_restored_backup(tmp_path: Path) -> None:
    """A backup is a single file, however large."""
    entries = [(1, bytes([number]) * MIB) for number in range(24)]
    with zl.RaftLog(tmp_path / "log") as log:
        log.append_many(entries)
        log.backup(tmp_path / "backup")
    with zl.RaftLog(tmp_path / "backup") as log:
        assert log.read() == entries
        log.purge_through(22)
        assert disk_bytes(tmp_path / "backup") < 4 * MIB
        assert log.read() == entries[22:]


def test_memory_stays_near_bytes_max_and_is_freed_by_a_purge(tmp_path: Path) -> None:
    code = """
        import ctypes, os, sys, zlayer_native as zl

        def resident():
            getattr(ctypes.CDLL(None), "malloc_trim", int)(0)
            return int(open("/proc/self/statm").read().split()[1]) * os.sysconf("SC_PAGESIZE")

        log, batch = zl.RaftLog(sys.argv[1], bytes_max=8_000_000), [(1, b"")] * 10_000
        log.append_many(batch)
        before = resident()
        for _ in range(39):
            log.append_many(batch)
        print(resident() - before)
        log.purge_through(log.last_index)
        print(resident() - before)
    """
    full, empty = map(int, run_script(code, tmp_path).output.split())
    assert full <= 12_000_000
    assert empty <= 2_000_000

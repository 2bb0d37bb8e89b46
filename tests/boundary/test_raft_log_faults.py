"""`RaftLog` through kills, and on a disk whose syncs are slow or fail."""

import subprocess
import sys
import textwrap
from pathlib import Path

from tests.boundary.scripts import run_script
from tests.requirements import require
from zlayer_native import RaftLog


def run_with_fault(folder: Path, call: str, fault: str, code: str) -> list[str]:
    """Run `code` on an open `log`, while strace injects a fault into a system call."""
    require(strace="strace")
    strace = ["strace", "-fqq", "-o/dev/null", f"-etrace={call}", f"-einject={call}:{fault}"]
    opening = "import sys, zlayer_native as zl\nlog = zl.RaftLog(sys.argv[1])\n"
    command = [*strace, sys.executable, "-c", opening + textwrap.dedent(code), str(folder)]
    return subprocess.check_output(command, text=True).splitlines()


def test_200_kills_lose_nothing_that_was_acknowledged(tmp_path: Path) -> None:
    code = """
        import sys
        from tests.boundary.raft_log_kills import kill_and_check
        kill_and_check(sys.argv[1], 200)
    """
    ended = run_script(code, tmp_path)
    assert ended.code == 0, ended.errors
    assert not list(tmp_path.glob("0000000001-*")), "no segment was filled and purged"


def test_a_failed_sync_is_final(tmp_path: Path) -> None:
    code = """
        def append_many_times():
            for _ in range(20):
                print(log.append(1, b"data"))

        for call in (append_many_times, append_many_times, log.read, log.close,
                     lambda: zl.RaftLog(sys.argv[1])):
            try:
                call()
            except zl.RaftLogError as error:
                print(type(error).__name__)
    """
    printed = run_with_fault(tmp_path, "fdatasync", "error=EIO:when=8", code)
    assert printed[-4:] == [*["RaftLogFailed"] * 3, "RaftLogInUse"]
    acknowledged = int(printed[-5])
    with RaftLog(tmp_path) as log:
        assert log.read() in ([(1, b"data")] * acknowledged, [(1, b"data")] * (acknowledged + 1))


def test_a_failed_write_fails_only_its_own_append(tmp_path: Path) -> None:
    code = """
        for number in range(20):
            try:
                log.append(1, b"%d" % number)
            except zl.RaftLogFailed as error:
                print(number, error.is_final)
    """
    (failure,) = run_with_fault(tmp_path, "pwrite64", "error=ENOSPC:when=12", code)
    failed, is_final = failure.split()
    assert is_final == "False"
    with RaftLog(tmp_path) as log:
        assert [int(data) for _, data in log.read()] == [n for n in range(20) if n != int(failed)]


def test_threads_share_a_sync(tmp_path: Path) -> None:
    """They could not if a sync held the GIL."""
    code = """
        from concurrent.futures import ThreadPoolExecutor
        with ThreadPoolExecutor(16) as pool:
            print(max(pool.map(log.append, [1] * 64, [b"data"] * 64)))
        print(log.stats()["syncs"])
    """
    entries, syncs = map(int, run_with_fault(tmp_path, "fdatasync", "delay_exit=50000", code))
    assert entries == 64
    assert syncs <= 32

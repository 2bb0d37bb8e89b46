"""The example programs that use `RaftLog` and `LeaseTable` without a cluster."""

import runpy
import subprocess
import sys
from pathlib import Path

import pytest

import zlayer_native as zl

EXAMPLES = Path(__file__).parents[2] / "examples"


def run(program: str, *arguments: object) -> list[str]:
    command = [sys.executable, str(EXAMPLES / program), *map(str, arguments)]
    return subprocess.check_output(command, text=True).splitlines()


def test_the_work_queue_repeats_only_the_interrupted_job(tmp_path: Path) -> None:
    def crash_at_second(job: str) -> None:
        if job == "second":
            raise KeyboardInterrupt

    run("work_queue.py", tmp_path, "put", "first", "second", "third")
    work = runpy.run_path(str(EXAMPLES / "work_queue.py"))["work"]
    with zl.RaftLog(tmp_path) as log, pytest.raises(KeyboardInterrupt):
        work(log, crash_at_second)
    assert run("work_queue.py", tmp_path, "work") == ["second", "third"]
    assert run("work_queue.py", tmp_path, "work") == []


def test_a_session_lasts_while_it_is_used() -> None:
    assert run("session_table.py") == [
        "20 minutes later: ada",
        "20 minutes later: ada",
        "31 minutes later: None",
    ]

"""Celery's beat and APScheduler in several processes: one of them runs what is due."""

import contextlib
import re
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness import Process, eventually
from tests.patience import PATIENCE

pytestmark = pytest.mark.cluster

_CELERY = """
import os, sys
from celery.signals import after_task_publish
sys.path.insert(0, os.getcwd())
os.chdir(sys.argv[1])
from examples import celery_beat as example
example.app.conf.beat_schedule["close-month"]["schedule"] = 0.05
after_task_publish.connect(lambda sender, **_: print("done", sender, flush=True), weak=False)
example.main()
"""
_APSCHEDULER = """
import os, sys
from apscheduler.events import EVENT_JOB_EXECUTED
from examples import apscheduler_once as example
os.chdir(sys.argv[1])
example.scheduler.modify_job("report", func=lambda: None, coalesce=False, misfire_grace_time=None)
example.scheduler.reschedule_job("report", None, "interval", seconds=0.25, start_date="2020-01-01")
report = lambda event: os.write(1, f"done {event.scheduled_run_time.timestamp()}\\n".encode())
example.scheduler.add_listener(report, EVENT_JOB_EXECUTED)
example.main()
"""


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[list[Process]]:
    """Three processes of Celery's beat, whose job runs every 50 ms."""
    program = [sys.executable, "-c", _CELERY]
    processes = [Process([str(tmp_path)], tmp_path / f"{n}.log", program) for n in range(3)]
    try:
        yield processes
    finally:
        for process in processes:
            process.close()


def _runs(process: Process) -> int:
    return process.text().count("done")


def test_one_process_runs_the_jobs_and_another_takes_over_when_it_stops(
    fleet: list[Process],
) -> None:
    waiting = list(fleet)
    for _ in range(2):

        def at_work() -> list[Process]:
            assert all(process.popen.poll() is None for process in waiting), fleet[0].text()
            return [process for process in waiting if _runs(process) >= 10]

        (leader,) = eventually(at_work, within=60, what="somebody runs the jobs")
        waiting.remove(leader)
        assert [_runs(process) for process in waiting] == [0] * len(waiting)
        leader.signal(signal.SIGINT)
        leader.wait(30)


def test_apscheduler_makes_no_run_twice_although_a_process_is_killed(tmp_path: Path) -> None:
    program = [sys.executable, "-c", _APSCHEDULER]
    processes = [Process([str(tmp_path)], tmp_path / f"{n}.log", program) for n in range(3)]

    def runs() -> list[str]:
        return [time for process in processes for time in re.findall("done (.+)", process.text())]

    with contextlib.ExitStack() as exits:
        for process in processes:
            exits.callback(process.close)
        eventually(lambda: len(runs()) >= 12, within=PATIENCE, what="the jobs run")
        max(processes, key=_runs).signal(signal.SIGKILL)
        before = len(runs())
        eventually(lambda: len(runs()) >= before + 8, within=PATIENCE, what="the others go on")
    assert len(runs()) == len(set(runs()))

"""Celery's beat and APScheduler in several processes: one at a time runs what is due."""

from __future__ import annotations

import json
import signal
import sys
import textwrap
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.harness import Process, eventually

pytestmark = pytest.mark.cluster

_CELERY = """
    from celery.signals import after_task_publish
    from examples import celery_beat as example
    example.app.conf.broker_url = "memory://"
    example.app.conf.beat_schedule["report"]["schedule"] = 0.05
    after_task_publish.connect(lambda sender, **_: print("done", sender, flush=True), weak=False)
"""
_APSCHEDULER = """
    from examples import apscheduler_leader as example
    example.scheduler.modify_job("report", func=lambda: print("done", flush=True))
    example.scheduler.reschedule_job("report", trigger="interval", seconds=0.05)
"""
_RUN = """
import json, sys
{code}
example.CLUSTER = json.loads(sys.argv[1])
example.main()
"""


@pytest.fixture(params=["celery_beat", "apscheduler_leader"])
def fleet(
    request: pytest.FixtureRequest,
    settings: Callable[[str], dict[str, object]],
    tmp_path: Path,
) -> Iterator[list[Process]]:
    """Three processes of an example, whose job runs every 50 ms."""
    code = {"celery_beat": _CELERY, "apscheduler_leader": _APSCHEDULER}[request.param]
    script = _RUN.format(code=textwrap.dedent(code))
    args = [json.dumps(settings(request.param))]
    program = [sys.executable, "-c", script]
    processes = [Process(args, tmp_path / f"{number}.log", program) for number in range(3)]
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

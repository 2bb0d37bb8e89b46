"""A web application under several server processes: one of them runs the background task."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.examples.forking import started
from tests.harness import Process, eventually
from tests.ports import free_port

pytestmark = pytest.mark.cluster


@pytest.fixture
def server(
    settings: Callable[[str], dict[str, object]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Process]:
    """Uvicorn with three processes."""
    monkeypatch.setenv("EXAMPLE_CLUSTER", json.dumps(settings("fastapi_single_runner")))
    args = ["--workers", "3", "--port", str(free_port()), "tests.examples.web:app"]
    # By default uvicorn replaces a process that stalls for five seconds.
    args += ["--timeout-worker-healthcheck", "120"]
    with started("uvicorn", args, tmp_path / "web.log") as process:
        yield process


def _runners(server: Process) -> list[tuple[int, int]]:
    """Process and fence of each that ran the task, in order."""
    lines = [line.split() for line in server.text().splitlines() if line.startswith("runner ")]
    return [(int(pid), int(fence)) for _, pid, fence in lines]


def test_one_of_the_server_processes_runs_the_task(server: Process) -> None:
    def is_up() -> bool:
        return server.text().count("Application startup complete") == 3

    eventually(is_up, within=60, what=server.text)
    ((pid, fence),) = eventually(lambda: _runners(server), within=30, what=server.text)
    os.kill(pid, signal.SIGTERM)
    eventually(lambda: len(_runners(server)) > 1, within=60, what=server.text)
    next_pid, next_fence = _runners(server)[1]
    assert next_pid != pid
    assert next_fence > fence

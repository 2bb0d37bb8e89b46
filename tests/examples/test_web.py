"""The example for uvicorn runs as it is, with no server: one worker runs the background task."""

import os
import signal

import pytest

from tests.examples.forking import request, uvicorn, wait_for_log
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking

pytestmark = pytest.mark.cluster


def test_one_of_the_server_processes_runs_the_task(copy_example, tmp_path):
    copy_example("fastapi_single_runner")
    with (
        uvicorn("fastapi_single_runner:app", 2, tmp_path / "web.log") as (server, url),
        blocking.Cluster.open(data_dir="data", timeout=PATIENCE) as cluster,
    ):

        def runner():
            return (entry := cluster.values.get("refreshed-by")) and int(entry.value)

        assert [request("GET", url).json()["visits"] for _ in range(5)] == [1, 2, 3, 4, 5]
        first = eventually(runner, within=PATIENCE, what="a worker runs the task")
        os.kill(first, signal.SIGTERM)
        eventually(lambda: runner() != first, within=PATIENCE, what="another worker runs it")
        wait_for_log(server, "Application startup complete", 3)
        assert request("GET", url).json() == {"visits": 6}

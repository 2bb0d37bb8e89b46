"""Under real servers and pools that replace their workers, a locked counter ends exact."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import psutil
import pytest

from tests.examples.forking import gunicorn, request, started, stop_cleanly, uvicorn, wait_for_log
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from zlayer_native import blocking
from zlayer_native.node.folder.serving_record import ServingRecord

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

APPS = "tests.cluster.guests.apps"
CALLERS = 6


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]), prepend=os.pathsep)


def check_exact(numbers):
    assert sorted(numbers) == [*range(1, len(numbers) + 1)]
    with blocking.Cluster.open(data_dir="data") as cluster:
        assert int(cluster.values.get("count").value) == len(numbers)
        assert not cluster.lock("count").locked()


def serving_pid():
    return ServingRecord.read(Path("data")).pid


class Load:
    """Callers that make requests during a block, none of which may fail."""

    def __init__(self, url):
        self.numbers, self.workers = [], set()
        self._url = url
        self._is_over = threading.Event()

    def __enter__(self):
        self._threads = ThreadPoolExecutor(CALLERS)
        self._callers = [self._threads.submit(self._call) for _ in range(CALLERS)]
        return self

    def __exit__(self, *_):
        self._is_over.set()
        self._threads.shutdown()
        self._raise_failure()

    def _call(self):
        while not self._is_over.is_set():
            # A worker that stops may close a connection that it has not read. If the request had
            # been counted, its number would be missing at the end.
            with contextlib.suppress(httpx.ReadError, httpx.RemoteProtocolError):
                number, pid = request("GET", self._url).raise_for_status().text.split()
                self.numbers.append(int(number))
                self.workers.add(int(pid))

    def _raise_failure(self):
        for caller in self._callers:
            if caller.done():
                caller.result()

    def wait_until(self, condition, what):
        eventually(lambda: self._raise_failure() or condition(), within=LONG_PATIENCE, what=what)

    def wait_for_more(self):
        wanted = len(self.numbers) + 3 * CALLERS
        self.wait_until(lambda: len(self.numbers) >= wanted, "more responses")


@pytest.mark.parametrize("preload", [[], ["--preload"]], ids=["import-in-worker", "preload"])
@pytest.mark.parametrize(
    "kind",
    ["--worker-class=sync", "--threads=4", "--worker-class=gevent"],
    ids=["sync", "threads", "gevent"],
)
def test_gunicorn_replaces_and_reloads_its_workers(kind, preload, tmp_path):
    args = ["--workers=3", "--max-requests=50", kind, *preload, f"{APPS}.counter:wsgi"]
    with gunicorn(args, tmp_path / "web.log") as (server, url), Load(url) as load:
        load.wait_until(lambda: len(load.workers) > 3, "a worker is replaced")
        before = psutil.Process(server.pid).children()
        server.signal(signal.SIGHUP)
        load.wait_until(lambda: not any(old.is_running() for old in before), "the reload")
        load.wait_for_more()
    check_exact(load.numbers)


def test_uvicorn_replaces_the_worker_that_serves_the_folder(tmp_path):
    with uvicorn(f"{APPS}.asgi:app", 4, tmp_path / "web.log") as (server, url), Load(url) as load:
        load.wait_until(lambda: len(load.workers) > 1, "several workers answer")
        os.kill(first := serving_pid(), signal.SIGTERM)
        load.wait_until(lambda: serving_pid() != first, "another worker takes over")
        wait_for_log(server, "Application startup complete", 5)
        load.wait_for_more()
    check_exact(load.numbers)


def test_celery_s_prefork_pool_replaces_its_workers(tmp_path):
    args = ["-A", f"{APPS}.tasks", "worker", "--pool=prefork", "--concurrency=4"]
    args += ["--max-tasks-per-child=20", "--loglevel=info"]
    with started("celery", args, tmp_path / "pool.log") as pool:
        wait_for_log(pool, "succeeded in", 200)
        stop_cleanly(pool)
    check_exact([*map(int, re.findall(r"succeeded in \S+: (\d+)", pool.text()))])


@pytest.mark.parametrize(
    ("method", "first"),
    [("fork", "parent"), ("fork", "worker"), ("forkserver", "worker"), ("spawn", "worker")],
)
def test_a_pool_of_multiprocessing_replaces_its_workers(method, first):
    command = [sys.executable, "-W", "ignore:This process", "-m", f"{APPS}.pool", method, first]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    check_exact(json.loads(done.stdout))

"""`ZlayerCluster` with the real Dask, from a real notebook kernel."""

import asyncio
import logging
import re
import socket
import sys
from importlib import metadata
from pathlib import Path
from types import SimpleNamespace

import httpx
import psutil
import pytest
from cryptography import x509
from jupyter_client import KernelManager
from jupyter_client.connect import port_names

from tests.harness import eventually
from tests.ports import free_port
from zlayer_native import blocking
from zlayer_native.dask.jobs import DaskJobs, WorkerJob
from zlayer_native.dask.security import new_security
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

WAIT = 180
PAGE = (Path(__file__).parents[2] / "docs/guides/dask.md").read_text()
FIRST, SECOND = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
# Tests reach no index.
INSTALLED = f"requirements=None, python={sys.executable!r}"


@pytest.fixture(scope="module")
def running():
    with TemporaryCluster(workers=2, settings={"cluster.heartbeat_grace": 60}) as made:
        yield made


@pytest.fixture
def api(running, monkeypatch):
    for name, value in running.env.items():
        monkeypatch.setenv(name, value)
    with blocking.connect() as connection:
        yield connection


class Notebook:
    def __init__(self, folder):
        # An outgoing connection may take a port that Jupyter chose, before the kernel binds it.
        ports = {name: free_port() for name in port_names}
        self.manager = KernelManager(kernel_name="python", cache_ports=False, **ports)
        self.manager.start_kernel(cwd=str(folder))
        self.kernel = self.manager.client()
        self.kernel.start_channels()
        self.process = psutil.Process(self.manager.provisioner.pid)

    def __call__(self, cell, status="ok"):
        seen = []
        reply = self.kernel.execute_interactive(
            cell, timeout=WAIT, output_hook=lambda message: seen.append(message["content"])
        )["content"]
        assert reply["status"] == status, seen
        printed = "".join(one["text"] for one in seen if one.get("name") == "stdout")
        return reply.get("evalue", printed).strip()


@pytest.fixture
def notebook(api, tmp_path, monkeypatch):
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path / "ipython"))
    (folder := tmp_path / "work").mkdir()
    (folder / "mine.py").write_text("def double(n): return 2 * n\n")
    made = Notebook(folder)
    try:
        made.kernel.wait_for_ready(WAIT)
        made("from zlayer_native.dask import ZlayerCluster")
        yield made
    finally:
        made.kernel.stop_channels()
        made.manager.shutdown_kernel(now=True)
        eventually(lambda: not left(api), within=WAIT, what=lambda: f"{left(api)} are gone")


def left(api):
    return [one.name for one in (*api.jobs.list(), *api.secrets.list())]


def test_the_guide_runs_and_a_killed_kernel_leaves_nothing(notebook, api):
    notebook(FIRST.replace('requirements=["scikit-learn"]', INSTALLED))
    assert notebook(SECOND) == "{'C': 1}\n3"
    notebook("import mine; cluster.wait_for_workers(2); kept = client.scatter([*range(20)])")
    notebook("cluster.scale(1)")
    eventually(lambda: len(api.jobs.list()) == 2, within=WAIT, what="one worker is gone")
    assert notebook("print(sum(client.gather(client.map(mine.double, kept))))") == "380"
    notebook.process.kill()
    eventually(lambda: not left(api), within=WAIT, what="the jobs and the key are gone")


def test_workers_scale_with_the_load_and_the_cluster_ends_when_its_caller_is_gone(notebook, api):
    notebook(f"cluster = ZlayerCluster({INSTALLED}, abandon_after=15)")
    notebook("cluster.adapt(maximum=1, interval='200ms'); client = cluster.get_client()")
    assert notebook("print(client.submit(abs, -4).result())") == "4"
    eventually(lambda: len(api.jobs.list()) == 1, within=WAIT, what="the idle worker is gone")
    notebook("cluster.scheduler.ports['dask'].close()")
    assert api.jobs.wait(api.jobs.list()[0].name, WAIT).run.state == "succeeded"
    notebook("cluster.close()")
    assert left(api) == []


def test_a_worker_has_the_settings_of_its_caller_and_is_replaced(notebook, api):
    notebook("import dask, os, time; dask.config.set({'lab.password': 'hunter2'})")
    notebook(f"cluster = ZlayerCluster(1, {INSTALLED}); client = cluster.get_client()")
    cell = "print(client.submit(lambda: dask.config.get('lab.password'), pure=False).result())"
    assert notebook(cell) == "hunter2"
    (worker,) = (job.name for job in api.jobs.list() if job.name.endswith("-0"))
    assert "hunter2" not in repr(api.jobs.get(worker))
    notebook("os.kill(*client.run(os.getppid).values(), 9)")
    eventually(lambda: api.jobs.get(worker).run.run == 2, within=WAIT, what="it is replaced")
    assert notebook(cell) == "hunter2"


def test_the_dashboard_admits_only_its_link(notebook):
    notebook(f"cluster = ZlayerCluster(1, {INSTALLED}); client = cluster.get_client()")
    notebook("client.wait_for_workers(1)")
    link = httpx.URL(notebook("print(cluster.dashboard_link)")).copy_with(path="/json/counts.json")
    bare = link.copy_with(query=None)
    with httpx.Client(trust_env=False, timeout=WAIT) as browser:
        assert browser.get(bare).status_code == 403
        assert browser.get(bare, params={"token": "wrong"}).status_code == 403
        assert browser.get(link).json()["workers"] == 1
        assert browser.get(bare).status_code == 200
        port = notebook(
            "print(*client.run(lambda dask_worker: dask_worker.http_server.port).values())"
        )
        worker = httpx.URL(f"http://127.0.0.1:{port}/health")
        assert browser.get(worker).status_code == 200
        browser.cookies.clear()
        assert browser.get(worker).status_code == 403


def test_the_certificate_is_valid_despite_any_clock_skew():
    pem = new_security().tls_ca_file.encode()
    certificate = x509.load_pem_x509_certificate(pem)
    assert (
        certificate.not_valid_before_utc.year < 2000 < 2200 < certificate.not_valid_after_utc.year
    )


#: Ends of a worker's runs: whether it had joined, its exit code or state, and its seconds.
LIMIT, CRASH, LATE_CRASH, BROKEN = (True, 124, 12), (True, 1, 3), (True, 1, 600), (False, 1, 1)


@pytest.mark.parametrize(
    "ends",
    [
        [BROKEN],
        [(True, "cancelled", 600)],
        [(False, 124, 1)] * 3,
        [(False, "succeeded", 1)] * 3,
        [*[LIMIT] * 5, CRASH, BROKEN, LATE_CRASH, CRASH, CRASH, BROKEN],
    ],
)
def test_a_worker_is_replaced_until_it_seems_unable_to_work(ends):
    worker = WorkerJob("tls://127.0.0.1:1", SimpleNamespace(declare=lambda *_: None), 0)
    given_up = []
    for number, (worker.has_joined, end, seconds) in enumerate(ends):
        state, codes = (end, []) if isinstance(end, str) else ("failed", [end])
        job = SimpleNamespace(failures=[SimpleNamespace(exit_code=code) for code in codes])
        run = SimpleNamespace(state=state, ended_ms=number, busy_ms=seconds * 1000)
        given_up.append(worker._is_given_up(job, run))
    assert given_up == [False] * (len(ends) - 1) + [True]


def test_a_cluster_that_cannot_start_reports_why_and_leaves_nothing_behind(notebook, api):
    assert "sets count itself" in notebook("ZlayerCluster(job={'count': 2})", "error")
    assert "pool" in notebook("ZlayerCluster(job={'pool': 'a'})", "error")
    broken = f"{INSTALLED}, job={{'env': {{'PYTHONHASHSEED': 'x'}}}}"
    assert "PYTHONHASHSEED must be" in notebook(f"ZlayerCluster({broken})", "error")
    manager = f"ZlayerCluster(1, {broken}, scheduler_job={{'env': {{}}}})"
    cell = f"with {manager} as c: c.wait_for_workers(1)"
    assert "PYTHONHASHSEED must be" in notebook(cell, "error")
    assert left(api) == []


async def test_a_node_that_can_not_install_the_packages_is_reported(api, tmp_path):
    seen = []
    handler = logging.Handler()
    handler.emit = lambda record: seen.append(str(vars(record)))
    (logger := logging.getLogger("distributed.deploy.zlayer")).addHandler(handler)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        index = f"--index-url http://127.0.0.1:{closed.getsockname()[1]}/"
        (tmp_path / "requirements.txt").write_text(f"{index}\ndask[distributed]\n")
        jobs = DaskJobs({}, "python3", {"artifact": tmp_path, "requirements": "requirements.txt"})
        try:
            await jobs.open()
            await jobs.cluster.jobs.apply(job := jobs.declare("scheduler", {}))
            async with asyncio.timeout(WAIT):
                while not any("node fault" in one for one in seen):
                    assert await jobs.is_active(job.name)
                    await asyncio.sleep(0.2)
        finally:
            logger.removeHandler(handler)
            await jobs.close()


def test_packages_have_the_callers_versions_unless_they_name_one(notebook):
    notebook("from zlayer_native.dask.packages import pin_to_local_versions")
    found = notebook(
        "print(*pin_to_local_versions(['scikit-learn', 'NumPy<9', 'not-here']))"
    ).split()
    pinned = [f"{name}=={metadata.version(name)}" for name in ("scikit-learn", "dask")]
    assert found[:4] == [pinned[0], "NumPy<9", "not-here", pinned[1]]
    assert not [one for one in found if one.startswith("numpy")]

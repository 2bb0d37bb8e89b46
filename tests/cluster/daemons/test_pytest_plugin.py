"""The pytest plugin: what a test can do with its cluster, its report, and what it leaves behind."""

import json
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import psutil
import pytest

import zlayer_native as zl
from tests.harness import NO_CAS, eventually, guards
from tests.user_project import UserProject
from zlayer_native._bridge.levels import feature_levels
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: No lease of these tests ends because the machine is busy.
PATIENT = {"cluster.heartbeat_grace": 600}


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(settings=PATIENT, timeout=120) as running:
        yield running


def read(cluster: TemporaryCluster, server: str, path: str) -> dict:
    """Asks one server once, so that nothing waits for what the cluster should have waited for."""
    data = cluster.folder / server
    url = json.loads((data / "run/server.json").read_text())["api"]
    headers = {"Authorization": f"Bearer {(data / 'admin.token').read_text().strip()}"}
    answer = httpx.get(f"{url}/api/v1/{path}", headers=headers, timeout=120, verify=NO_CAS)
    return answer.raise_for_status().json()


@pytest.mark.parametrize(("servers", "workers"), [(1, 0), (3, 1)])
def test_a_cluster_has_settled_when_the_test_begins(servers: int, workers: int):
    with TemporaryCluster(servers=servers, workers=workers, settings=PATIENT, timeout=120) as one:
        for name in ["server", "server-2", "server-3"][:servers]:
            status = read(one, name, "status")
            assert status["leader"] is not None
            assert status["feature_level"]["level"] == feature_levels()[1]
            nodes = read(one, name, "cluster/nodes")["items"]
            assert [(n["state"], bool(n["inventory"])) for n in nodes] == [
                ("Ready", True)
            ] * workers
        peers = read(one, one.leader(), "raft/peers")["items"]
        assert [peer["voter"] for peer in peers] == [True] * servers


def test_a_restart_also_waits_for_a_worker_that_runs_no_services():
    with TemporaryCluster(settings=PATIENT, timeout=120) as cluster:
        name = cluster.add_worker(settings={"services.enabled": False})
        (before,) = read(cluster, "server", "cluster/nodes")["items"]
        cluster.restart(name)
        (after,) = read(cluster, "server", "cluster/nodes")["items"]
        assert after["incarnation"] != before["incarnation"]
        cluster.kill(name)
        cluster.settle()  # It does not wait for a worker that is down.
        cluster.pause("server")
        with pytest.raises(zl.CoreError, match="0 of 1 servers"):
            cluster.settle()


def test_a_revoked_lock_is_lost_to_its_holder(cluster: TemporaryCluster):
    with cluster.client() as client:
        lock = client.lock("a/b", ttl=15)
        lock.acquire()
        fence = lock.fence
        assert cluster.revoke_lock("a/b") == fence
        with cluster.client() as other, other.lock("a/b", wait=0) as next_one:
            assert next_one.fence > fence
        assert lock.lost.wait(60)


async def test_an_async_client_has_all_grants(cluster: TemporaryCluster):
    json.dumps(cluster.client_options())
    async with cluster.async_client() as client:
        await client.values.put("key", "value")
        assert (await client.values.get("key")).value == b"value"
        assert isinstance(await client.nodes(), list)


@pytest.mark.parametrize(
    "options",
    [{"servers": 0}, {"servers": 8}, {"workers": "2"}, {"timeout": 0}, {"settings": ["a=1"]}],
)
def test_a_bad_option_is_named(options: dict):
    with pytest.raises(zl.ConfigError, match=f"^{next(iter(options))}: "):
        TemporaryCluster(**options)


def test_a_bad_argument_is_named_and_starts_nothing(cluster: TemporaryCluster):
    for call, error, message in [
        (lambda: cluster.add_worker("../up"), zl.ConfigError, "a name must be"),
        (lambda: cluster.add_worker("server"), zl.ConfigError, "is taken"),
        (lambda: cluster.add_worker(labels={"a b": "c"}), zl.ApiError, "labels"),
        (lambda: cluster.lose_worker("server"), zl.ConfigError, "no worker 'server'"),
        (lambda: cluster.restart("w9"), zl.ConfigError, "known names: server"),
        (lambda: cluster.client(grants="lock:"), zl.ConfigError, "expected a list"),
        (lambda: cluster.service("none"), zl.ServiceNotFound, "none"),
        (lambda: cluster.apply({"name": "a", "exec": ["true"]}), zl.RolloutTimeout, "add_worker"),
        (lambda: TemporaryCluster().client(), zl.Closed, "not running"),
    ]:
        with pytest.raises(error, match=message):
            call()
    assert cluster.workers == []
    assert cluster.leader() == "server"


def test_the_plugin_loads_nothing_until_a_cluster_is_asked_for(tmp_path: Path):
    tests = """
import sys, pytest
def test_modules():
    loaded = {name for name in sys.modules if name.startswith("zlayer_native")}
    light = ("", ".pytest_plugin")
    assert loaded == {f"zlayer_native{one}" for one in light}
@pytest.mark.zlayer_cluster(server=3)
def test_typo(zlayer_cluster): ...
"""
    with UserProject(tmp_path, tests) as project:
        output = project.run("-k", "modules", code=0)
        assert "1 passed" in output
        assert "unexpected server; it takes the keywords" in project.run("-k", "typo", code=1)


def test_a_failure_shows_the_logs_and_a_killed_pytest_leaves_nothing(tmp_path: Path):
    tests = """
import pathlib, time, pytest
from zlayer_native.pytest_plugin import TemporaryCluster

@pytest.fixture(scope="module")
def shared():
    with TemporaryCluster(workers=1, settings={"cluster.heartbeat_grace": 600}, timeout=120) as one:
        yield one

def test_fails(shared):
    stubborn = "trap '' TERM; echo said-$((6 * 7)); sleep 600"
    shared.apply({"name": "web", "exec": ["sh", "-c", stubborn], "stop": {"timeout": "10m"}})
    assert False

def test_hangs(shared):
    shared.pause("worker-1")
    shared.pause("server")
    pathlib.Path("hangs").touch()
    time.sleep(600)
"""
    # The report of a failure is otherwise printed at the end of the run.
    (tmp_path / "conftest.py").write_text(
        "import json, pathlib\n"
        "def pytest_runtest_logreport(report):\n"
        "    if report.failed:\n"
        "        pathlib.Path('report').write_text(json.dumps(dict(report.sections)))\n"
    )
    with UserProject(tmp_path, tests) as project:
        run = project.start()
        eventually((tmp_path / "hangs").exists, within=240, what=run.text)
        sections = json.loads((tmp_path / "report").read_text())
        assert "server is up" in sections["Captured zlayer server call"]
        assert "connected" in sections["Captured zlayer worker-1 call"]
        assert "web.0 | said-42" in sections["Captured zlayer service web call"]
        assert any("sleep 600" in one for one in project.leftovers())
        run.kill()
        eventually(
            lambda: not project.leftovers(), within=60, what=lambda: str(project.leftovers())
        )


@pytest.mark.slow
def test_servers_are_killed_paused_and_restarted():
    with TemporaryCluster(servers=3, timeout=120) as cluster, cluster.client() as client:
        client.values.put("key", "value")
        paused = cluster.leader()
        cluster.pause(paused)
        assert cluster.leader() != paused
        cluster.resume(paused)
        first, second = cluster.kill_leader(), cluster.kill_leader()
        assert first != second
        with pytest.raises(zl.CoreError, match="no leader with 1 of 3 servers"):
            cluster.leader()
        assert set(cluster.logs()) == {"server", "server-2", "server-3"}
        cluster.restart(first)
        assert cluster.leader() != second
        assert client.values.get("key").value == b"value"
        assert cluster.zlayerd("kv", "get", "key").strip() == "value"


@pytest.mark.slow
async def test_a_worker_added_from_a_finished_thread_runs_an_artifact_and_restarts(tmp_path: Path):
    (tmp_path / "app").mkdir()
    (tmp_path / "app/main.py").write_text(
        "import time; print('from the artifact'); time.sleep(600)"
    )
    declared = {"name": "app", "artifact": "./app", "exec": [sys.executable, "main.py"]}
    (tmp_path / "app.json").write_text(json.dumps(declared))
    with TemporaryCluster(timeout=120) as cluster:
        with ThreadPoolExecutor(1) as thread:
            name = thread.submit(cluster.add_worker, labels={"zone": "a"}).result()
        assert [one.node for one in cluster.apply(tmp_path / "app.json").replicas] == [name]
        assert "from the artifact" in cluster.logs()["service app"]
        cluster.lose_worker(name)
        eventually(lambda: not guards(cluster.folder), within=60, what="the guard has ended")
        cluster.restart(name)
        assert cluster.service("app").ready == 1
        with pytest.raises(subprocess.CalledProcessError, match=r"no such service|no service"):
            cluster.zlayerd("service", "scale", "none=1")
        cluster.restart("server")
        with zl.Worker(**cluster.worker_options(), name="embedded") as worker:
            assert worker.wait_ready(120)
        async with cluster.async_client() as client:
            assert [node.name for node in await client.nodes("zone=a")] == [name]
        folder = cluster.folder
    assert not folder.exists()
    assert not [
        one for one in psutil.Process().children() if str(folder) in " ".join(one.cmdline())
    ]

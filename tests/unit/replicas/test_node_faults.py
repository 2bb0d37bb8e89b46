"""The runner and the real guard on a machine that changes, or lacks something."""

import asyncio
import re
import resource
import shutil
import socket
import subprocess
import sys

import pytest

from tests.ports import free_port
from tests.unit.replicas import fake_session
from tests.unit.replicas.background_runs import Run, replica
from tests.unit.replicas.fake_session import Session
from zlayer_native.replicas.guard import GuardClient, end_guard
from zlayer_native.replicas.guard_program import VARIABLE, find_guard, is_run_by
from zlayer_native.replicas.settings import ServiceSettings, runnable
from zlayer_native.system.processes import soft_limits

_TLS_SERVER = """
import http.server, os, ssl
address = ("127.0.0.3", int(os.environ["PORT_HTTP"]))
server = http.server.HTTPServer(address, http.server.SimpleHTTPRequestHandler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("cert.pem", "key.pem")
server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""


@pytest.fixture
def folder(tmp_path):
    """A folder whose path is too long for the address of a socket."""
    return tmp_path / ("long" * 30)


@pytest.fixture
async def runs(folder):
    run = Run(folder)
    yield run
    await run.end_all()
    await end_guard(folder)


def details(session):
    return [one["detail"] for one in session.reports[-1]["replicas"]]


def causes(session):
    replicas = sorted(session.reports[-1]["replicas"], key=lambda one: one["fence"])
    return [one.get("cause") for one in replicas]


async def test_the_next_daemon_upgrades_the_guard_under_its_replicas(
    runs, folder, tmp_path, monkeypatch
):
    installed, program = find_guard(), tmp_path / "zlayer-guard"
    shutil.copy(installed, program)
    monkeypatch.setenv(VARIABLE, str(program))
    seen = []
    for is_new_package in (False, True, False):
        if is_new_package:
            program.unlink()
            shutil.copy(installed, program)
        session = Session()
        session.assign(replica(1, "exec sleep 1000"))
        runs(session)
        await session.until(lambda states: states == {1: "healthy"})
        await runs.end_all()
        guard = await GuardClient.connect(folder)
        assert is_run_by(guard.hello["pid"], program)
        seen.append((guard.hello["upgrades"], (await guard.list())[0]["pid"]))
        await guard.close()
    assert seen == [(upgrades, seen[0][1]) for upgrades in (0, 1, 1)]


async def test_a_folder_that_can_not_be_made_is_tried_again(runs, folder):
    folder.mkdir()
    (folder / "work").touch()
    session = Session()
    session.assign(replica(1, "exec sleep 1000"))
    runs(session)
    await session.until(lambda states: states == {1: "starting"} and any(causes(session)))
    assert details(session)[0].startswith("node fault: ")
    assert causes(session) == ["node"]
    (folder / "work").unlink()
    await session.until(lambda states: states == {1: "healthy"})


async def test_a_program_that_is_being_written_is_tried_again(runs, tmp_path):
    program = shutil.copy("/bin/sh", tmp_path)
    session = Session()
    words = [program, "-c", "exec sleep 1000"]
    session.assign(fake_session.replica(1, exec=words, restart={"on": "never"}))
    with open(program, "ab"):  # noqa: ASYNC230, PTH123
        runs(session)
        await session.until(lambda states: states == {1: "starting"} and any(causes(session)))
        assert details(session)[0].startswith(f"node fault: {program}: Text file busy")
        assert causes(session) == ["node"]
    report = await session.until(lambda states: states == {1: "healthy"})
    assert report["replicas"][0]["restarts"] == 0


async def test_a_replica_gets_the_limits_that_the_daemon_was_started_with(runs, monkeypatch):
    assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] != 200
    monkeypatch.setattr(soft_limits, "_at_start", {"nofile": 200})
    session = Session()
    session.assign(replica(1, "exit $(ulimit -n)", restart={"on": "never"}))
    runs(session)
    await session.until(lambda states: states == {1: "ended"})
    assert details(session) == ["exit code 200"]
    assert causes(session) == ["version"]


async def test_a_missing_user_and_a_taken_port_have_their_causes(runs):
    session = Session()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        listens = replica(2, "exec sleep 1000", ports={"http": "auto"}, restart={"on": "never"})
        listens["ports"] = [port]
        session.assign(replica(1, "exec sleep 1000", user="no-such-user"), listens)
        runs(session)
        await session.until(lambda states: states == {1: "ended", 2: "ended"})
    assert causes(session) == ["unsupported", {"port_taken": port}]


async def test_a_healthy_replica_whose_last_probe_has_failed_says_so(runs, tmp_path):
    flag = tmp_path / "up"
    flag.touch()
    health = {"exec": ["test", "-e", str(flag)], "every": "100ms", "failures": 100}
    session = Session()
    session.assign(replica(1, "exec sleep 1000", health=health))
    runs(session)
    await session.until(lambda states: states == {1: "healthy"})
    flag.unlink()
    await session.until(lambda states: states == {1: "healthy"} and causes(session) == ["probe"])
    flag.touch()
    await session.until(lambda states: states == {1: "healthy"} and causes(session) == [None])


@pytest.mark.parametrize("health", [{"tcp": True}, {"http": "/"}, {"https": "/"}])
async def test_a_probe_before_the_port_is_open_names_its_address_and_port(runs, health):
    session = Session()
    port = free_port()
    silent = replica(1, "exec sleep 1000", ports={"http": "auto"}, health=health)
    silent["ports"] = [port]
    session.assign(silent)
    runs(session)
    # On a busy machine, the detail first names the step of the start that is slow.
    await session.until(lambda states: states and not re.match(r"$|still ", details(session)[0]))
    assert details(session)[0] == f"waiting for the program to listen on 127.0.0.1:{port}"


@pytest.mark.parametrize(
    ("address", "is_new", "state", "start"),
    [
        ("192.0.2.7", True, "unhealthy", "port http is open on loopback alone"),
        ("192.0.2.7", False, "healthy", "warning: port http is open on loopback alone"),
        ("127.0.0.1", True, "healthy", ""),
    ],
)
async def test_a_routed_port_on_loopback_fails_only_a_new_version_on_a_node_with_another_address(
    runs, address, is_new, state, start
):
    session = Session()
    keys = {"ports": {"http": "auto"}, "health": {"tcp": True}, "route": {"host": "a.example"}}
    web = replica(1, "exec sleep 1000", **keys) | {"ports": [free_port()], "address": address}
    web["spec"]["reachable_route"] = is_new
    session.assign(web)
    runs(session)
    await session.until(lambda states: states and "to listen" in details(session)[0])
    with socket.create_server(("127.0.0.1", web["ports"][0])):
        await session.until(lambda states: states == {1: state})
        assert details(session)[0].partition(",")[0] == start


@pytest.mark.parametrize(
    "resources", [{"memory": "32MiB", "limit": "hard"}, {"cpu": 1, "limit": "hard"}, {"pids": 9}]
)
async def test_a_replica_does_not_start_without_its_limits(runs, folder, resources):
    await (await GuardClient.open(folder, cgroup="none")).close()
    session, limited = Session(), replica(1, "exec sleep 1000", resources=resources)
    limited["spec"]["strict"] = True
    session.assign(limited)
    runs(session)
    report = await session.until(lambda states: states == {1: "ended"})
    assert report["replicas"][0]["cause"] == "unsupported"
    assert "is not enforced on this node" in details(session)[0]


async def test_a_version_from_before_the_upgrade_runs_without_its_hard_limit(runs, folder):
    await (await GuardClient.open(folder, cgroup="none")).close()
    session = Session()
    session.assign(replica(1, "exec sleep 1000", resources={"memory": "32MiB", "limit": "hard"}))
    runs(session)
    await session.until(lambda states: states == {1: "healthy"})
    assert details(session)[0].startswith("hard limit not enforced (memory)")


async def test_a_program_that_daemonizes_gets_a_hint(runs):
    session = Session()
    session.assign(replica(1, "sleep 1000 &", restart={"on": "never"}))
    runs(session)
    await session.until(lambda states: states == {1: "ended"})
    assert "keep the program in the foreground" in details(session)[0]


async def test_https_is_probed_where_the_program_listens(runs, tmp_path):
    made = "req -x509 -newkey ed25519 -nodes -subj /CN=web -keyout key.pem -out cert.pem"
    command = ["openssl", *made.split()]
    await asyncio.to_thread(subprocess.run, command, cwd=tmp_path, check=True, capture_output=True)
    health = {"https": "/ready", "every": "2s", "timeout": "1m"}
    keys = {"workdir": str(tmp_path), "ports": {"http": "auto"}, "health": health}
    session = Session()
    web = fake_session.replica(77, exec=[sys.executable, "-c", _TLS_SERVER], **keys)
    session.assign({**web, "ports": [free_port()]})
    runs(session)
    await session.until(lambda states: states == {77: "starting"} and "404" in details(session)[0])
    (tmp_path / "ready").touch()
    await session.until(lambda states: states == {77: "healthy"})


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_a_missing_page_is_healthy_with_allow_4xx(runs, tmp_path, scheme):
    made = "req -x509 -newkey ed25519 -nodes -subj /CN=web -keyout key.pem -out cert.pem"
    command = ["openssl", *made.split()]
    await asyncio.to_thread(subprocess.run, command, cwd=tmp_path, check=True, capture_output=True)
    server = ["-c", _TLS_SERVER] if scheme == "https" else ["-m", "http.server", "${PORT_HTTP}"]
    health = {scheme: "/missing", "allow_4xx": True, "every": "2s", "timeout": "1m"}
    keys = {"workdir": str(tmp_path), "ports": {"http": "auto"}, "health": health}
    session = Session()
    web = fake_session.replica(77, exec=[sys.executable, *server], **keys)
    session.assign({**web, "ports": [free_port()]})
    runs(session)
    await session.until(lambda states: states == {77: "healthy"})


def test_a_node_without_a_guard_says_so_at_its_start(monkeypatch, tmp_path, caplog):
    monkeypatch.setenv(VARIABLE, str(tmp_path / "none"))
    assert runnable(ServiceSettings(ports=(1, 2), stop_secs=0)) is None
    assert "the guard executable" in caplog.text

"""The units that `zlayerd systemd print` makes, with real daemons, guards and replicas."""

import getpass
import json
import os
import shutil
import sys
from collections.abc import Callable
from pathlib import Path, PurePath
from typing import Any

import psutil
import pytest

from tests.cluster.support.service_managers import Manager, StandIn, Systemd
from tests.harness import Cluster, cluster, command_of, eventually, guards
from tests.patience import PATIENCE
from tests.ports import free_port, free_ports_for_replicas

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: Answers to SIGTERM only after a while, so that a stop that does not wait is noticed.
_PROGRAM = """
import signal, time
signal.signal(signal.SIGTERM, lambda *_: (time.sleep(0.5), exit(0)))
print("up", flush=True)
while True: time.sleep(0.1)
"""


def declare(running: Cluster) -> None:
    """Apply a service of one replica, and wait for it."""
    path = running.root / "service.json"
    declared = {
        "name": "work",
        "replicas": 1,
        "exec": [sys.executable, "-c", _PROGRAM],
        "select": "pool=work",
        "update": {"healthy_for": "100ms"},
    }
    path.write_text(json.dumps(declared))
    running.cli("service", "apply", "-f", str(path), "--wait", "--timeout", "60s")


def let_work(running: Cluster, name: str) -> None:
    """Give a node the label that the service asks for."""
    running.wait_states({name: "Ready"}, within=60)
    running.cli("node", "label", name, "pool=work")


def replicas_below(folder: Path) -> list[psutil.Process]:
    """The replicas' processes of a daemon with this data folder."""
    found = [child for guard in guards(folder) for child in guard.children()]
    return [process for process in found if _PROGRAM in command_of(process)]


def node_of(running: Cluster) -> list[str]:
    found: list[dict[str, Any]] = running.get("/api/v1/services/work")["replicas"]
    return [one["node_name"] for one in found if one["state"] == "healthy"]


def group_of(process: psutil.Process) -> PurePath:
    """The control group of version 2 that a process is in."""
    lines = Path(f"/proc/{process.pid}/cgroup").read_text().splitlines()
    return PurePath(next(line[3:] for line in lines if line.startswith("0::")))


@pytest.mark.parametrize("has_guard_unit", [False, True], ids=["one unit", "two units"])
@pytest.mark.parametrize("manager", [StandIn, Systemd])
def test_a_restart_keeps_replicas_and_a_stop_leaves_none(
    tmp_path: Path, manager: Callable[[str, Path, str | None], Manager], has_guard_unit: bool
):
    # A lease outlasts the restart of a daemon, on a busy machine too.
    with cluster(tmp_path, heartbeat_min_ttl=2, heartbeat_grace=120) as running:
        printed = (
            *("systemd", "print", "worker", "--user", getpass.getuser()),
            *("--server", f"127.0.0.1:{running.worker_port}"),
            *("--token-file", str(running.token()), "--data-dir", str(tmp_path / "a")),
            *("--set", "name=a", "--set", f"services.ports={free_ports_for_replicas()}"),
        )
        guard_unit = running.cli(*printed, "--guard") if has_guard_unit else None
        folder = tmp_path / "manager"
        folder.mkdir()
        service = manager(running.cli(*printed), folder, guard_unit)
        try:
            service.start()
            started = guards(tmp_path / "a")
            assert len(started) == has_guard_unit
            let_work(running, "a")
            declare(running)
            before = replicas_below(tmp_path / "a")
            assert len(before) == 1
            for guard in started:
                assert guards(tmp_path / "a") == [guard]
                group = group_of(guard)
                # systemd before 254 makes no subgroup.
                unit_group = group.parent if group.name == "zlayer-guard" else group
                assert group_of(before[0]).parents[1] == unit_group

            former = running.nodes()["a"]["incarnation"]
            service.restart()
            # For its manager a worker is ready before it has connected.
            eventually(
                lambda: running.nodes()["a"]["incarnation"] != former,
                within=PATIENCE,
                what="the next process has connected",
            )
            running.wait_states({"a": "Ready"}, within=60)
            assert replicas_below(tmp_path / "a") == before, "the same processes"
            assert node_of(running) == ["a"]

            ports = f"services.ports={free_ports_for_replicas()}"
            running.start_worker("b", running.token(), ["--set", ports])
            let_work(running, "b")
            service.stop()
            assert not guards(tmp_path / "a")
            assert not before[0].is_running()
            assert running.states()["a"] == "Left"
            eventually(lambda: node_of(running) == ["b"], within=60, what="it runs on b")
        finally:
            service.close()


@pytest.mark.parametrize("has_guard_unit", [False, True], ids=["one unit", "two units"])
def test_a_server_that_is_a_node_keeps_its_replicas_too(tmp_path: Path, has_guard_unit: bool):
    running = Cluster(tmp_path)
    printed = (
        *("systemd", "print", "server", "--user", getpass.getuser()),
        *("--data-dir", str(running.data), "--set", "name=only"),
        *("--set", "cluster.mode=single-node", "--set", f"http.bind=127.0.0.1:{running.http_port}"),
    )
    guard_unit = running.cli(*printed, "--guard") if has_guard_unit else None
    service = StandIn(running.cli(*printed), tmp_path, guard_unit)
    try:
        service.start()
        started = guards(running.data)
        assert len(started) == has_guard_unit
        let_work(running, "only")
        declare(running)
        assert guards(running.data)[: len(started)] == started
        before = replicas_below(running.data)
        assert len(before) == 1
        service.restart()
        assert replicas_below(running.data) == before
        service.stop()
        assert not guards(running.data)
        assert not before[0].is_running()
    finally:
        service.close()
        running.close()


def test_a_server_works_inside_its_systemd_sandbox(tmp_path: Path) -> None:
    """As systemd itself enforces it; it makes the data folder, too."""
    data = Path("/var/lib") / f"zlayer-test-{os.getpid()}"
    running = Cluster(tmp_path)
    running.data = data
    unit = running.cli(
        *("systemd", "print", "server", "--user", getpass.getuser(), "--data-dir", str(data)),
        *(
            "--raft",
            f"127.0.0.1:{free_port()}",
            "--set",
            f"http.bind=127.0.0.1:{running.http_port}",
        ),
        *("--set", f"cluster.worker_grpc_addr=127.0.0.1:{running.worker_port}"),
    )
    assert "ProtectSystem=strict" in unit
    service = Systemd(unit, tmp_path)
    try:
        service.start()
        running.start_worker("a", running.token())
        running.wait_states({"a": "Ready"}, within=60)
        service.reload()
        log = tmp_path / "daemon.log"
        eventually(lambda: '"reloaded"' in log.read_text(), within=60, what="it has reloaded")
        service.restart()
        running.wait_states({"a": "Ready"}, within=60)
        service.stop()
    finally:
        service.close()
        running.close()
        shutil.rmtree(data, ignore_errors=True)

"""Attached services: programs with a `Worker` run the replicas that a real server hands them."""

import json
import re
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.harness import Cluster, Process, cluster, eventually
from tests.ports import free_ports_for_replicas

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

PAGE = Path(__file__).parents[3] / "docs/guides/attached-services.md"


class Program:
    """A worker in this process whose handler does what the test wants."""

    def __init__(self, running: Cluster, name: str, token: Path) -> None:
        #: Replicas that run, by slot.
        self.replicas: dict[int, zl.Assignment] = {}
        #: The next look of a handler at this ends it by an error.
        self.fails = threading.Event()
        first, last = free_ports_for_replicas().split("-")
        self.worker = zl.Worker(
            servers=[f"127.0.0.1:{running.worker_port}"],
            token_file=token,
            data_dir=running.root / name,
            name=name,
            ports=(int(first), int(last)),
            # Where there is another node, its replicas have moved by then.
            drain_timeout=20,
        )
        self.worker.service("embedder")(self.run)

    def run(self, replica: zl.Assignment) -> None:
        self.replicas[replica.slot] = replica
        try:
            if "BROKEN" not in replica.env:
                replica.ready()
            while not replica.stopping.wait(0.02):
                if self.fails.is_set():
                    self.fails.clear()
                    raise LookupError("no model")
        finally:
            if self.replicas.get(replica.slot) is replica:
                del self.replicas[replica.slot]


@pytest.fixture
def running(tmp_path: Path) -> Iterator[Cluster]:
    with cluster(tmp_path, heartbeat_min_ttl=2, heartbeat_grace=60) as found:
        yield found


def declare(running: Cluster, *args: str, **keys: Any) -> str:
    """Apply the service; return what the CLI said, errors too."""
    declared = {
        "name": "embedder",
        "attached": True,
        "ports": {"http": "auto"},
        "restart": {"delay": "10ms"},
        "update": {"healthy_for": "100ms", "healthy_within": "10s"},
        **keys,
    }
    path = running.root / "embedder.json"
    path.write_text(json.dumps(declared))
    said = running.cli_result("service", "apply", "-f", str(path), *args)
    return said.stdout + said.stderr


def view(running: Cluster) -> dict[str, Any]:
    found: dict[str, Any] = running.get("/api/v1/services/embedder", why="true")
    return found


def wait_healthy(running: Cluster, *nodes: str) -> None:
    """Wait until a healthy replica is on each of these nodes, and no other one anywhere."""

    def look() -> bool:
        found = view(running)["replicas"]
        states = sorted((one["node_name"], one["state"]) for one in found)
        return states == [(name, "healthy") for name in sorted(nodes)]

    eventually(look, within=60, what=f"replicas on {nodes}: {view(running)['replicas']}")


def test_programs_run_the_replicas_that_they_asked_for(running: Cluster) -> None:
    token = running.token(uses=3)
    running.start_worker("daemon", token, ["--set", f"services.ports={free_ports_for_replicas()}"])
    running.wait_placeable("daemon", within=60)
    assert "1 wanted" in declare(running, replicas=1)
    why = "attached: no program there asked for embedder"
    eventually(lambda: view(running)["nodes"], within=60, what="the daemon's reason")
    assert [(one["reason"], one["text"]) for one in view(running)["nodes"]] == [("attached", why)]

    a = Program(running, "a", token)
    b = Program(running, "b", token)
    with a.worker:
        wait_healthy(running, "a")
        (found,) = view(running)["replicas"]
        (replica,) = a.replicas.values()
        assert (replica.fence, replica.ports) == (found["fence"], found["ports"])
        logs = running.cli_result("service", "logs", "embedder")
        assert "an attached replica writes where its program does" in logs.stdout + logs.stderr

        with pytest.raises(zl.ZLayerError, match="the worker is already running"):
            a.worker.service("ranker")

        with b.worker:
            running.wait_placeable("b", within=60)
            running.cli("service", "scale", "embedder=2")
            wait_healthy(running, "a", "b")

            # An error is told, and the handler is called again for the same replica.
            before = b.replicas[1].fence
            b.fails.set()
            eventually(
                lambda: [one["restarts"] for one in view(running)["replicas"]] == [0, 1],
                within=60,
                what="the restart",
            )
            wait_healthy(running, "a", "b")
            assert b.replicas[1].fence == before

            # A version whose handlers never get ready goes back.
            said = declare(running, "--wait", env={"BROKEN": "1"})
            assert "has not called ready() yet" in said
            wait_healthy(running, "a", "b")
            left = [*a.replicas.values(), *b.replicas.values()]
            assert not any("BROKEN" in one.env for one in left)

            running.cli("node", "drain", "b")
            wait_healthy(running, "a", "a")
            assert not b.replicas
            running.cli("node", "undrain", "b")
            a.worker.stop()
            assert not a.replicas
            wait_healthy(running, "b", "b")
            running.cli("service", "stop", "embedder")
            eventually(lambda: not b.replicas, within=60, what="every handler has returned")
        assert running.states()["b"] == "Left"


def test_a_program_restarted_without_a_handler_gets_no_replica(running: Cluster) -> None:
    token = running.token()
    program = Program(running, "a", token)
    declare(running, replicas=1)
    with program.worker:
        wait_healthy(running, "a")
        running.cli("service", "stop", "embedder")
        wait_healthy(running)
    options = {"servers": [f"127.0.0.1:{running.worker_port}"], "data_dir": running.root / "a"}
    with zl.Worker(**options) as worker:
        assert worker.wait_ready(60)
        running.cli("service", "start", "embedder")
        eventually(
            lambda: [one["reason"] for one in view(running)["nodes"]] == ["runs_nothing"],
            within=60,
            what="the node has nothing for services",
        )
        wait_healthy(running)


def test_the_example_program_of_the_manual_runs(running: Cluster) -> None:
    service, program = re.findall(r"```(?:yaml|python)\n(.*?)```", PAGE.read_text(), re.DOTALL)
    declared = running.root / "embedder.yaml"
    declared.write_text(f"{service}update: {{parallel: 6, healthy_for: 0s}}\n")
    for written, here in (
        ("10.0.0.1:3670", f"127.0.0.1:{running.worker_port}"),
        ('"/etc/zlayer/token"', f'"{running.token()}", data_dir="{running.root / "a"}"'),
    ):
        assert written in program
        program = program.replace(written, here)
    source = running.root / "program.py"
    source.write_text(program)
    process = Process([str(source)], running.root / "program.log", [sys.executable, "-u"])
    running.processes.append(process)
    running.cli("service", "apply", "-f", str(declared))
    eventually(lambda: view(running)["ready"] == 6, within=60, what="six replicas that are ready")
    eventually(lambda: "replica 5 works" in process.text(), within=60, what="its work")
    running.cli("service", "stop", "embedder")
    assert process.terminate() == 0, process.text()

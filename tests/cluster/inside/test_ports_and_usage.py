"""`port-forward`, and what `top`, `job ps`, `node ls` and `status` say of usage."""

import contextlib
import hashlib
import random
import re
import signal
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.inside.caller import Caller, write_tree
from tests.harness import ZLAYERD, cluster, eventually
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas
from zlayer_native.errors import Refused

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: The first byte of a connection chooses: `e` echoes, `h` answers the whole input with its hash,
#: and `s` shuts its own side first, and stores the hash.
SERVER = """
import hashlib, os, pathlib, socket, socketserver

class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        kind = self.rfile.read(1)
        if kind == b"e":
            while data := self.rfile.read1():
                self.wfile.write(data)
        elif kind == b"h":
            self.wfile.write(hashlib.sha256(self.rfile.read()).digest())
        elif kind == b"s":
            self.request.shutdown(socket.SHUT_WR)
            digest = hashlib.sha256()
            while data := self.rfile.read1(512):
                digest.update(data)
            pathlib.Path("stored").write_text(digest.hexdigest())

class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address, request_queue_size = True, 64

Server(("127.0.0.1", int(os.environ["PORT_MAIN"])), Handler).serve_forever()
"""
#: NVIDIA's library on a machine with four GPUs.
NVML = """
NVML_DEVICE_MIG_ENABLE = 1
def nvmlInit(): pass
def nvmlDeviceGetCount(): return 4
def nvmlDeviceGetHandleByIndex(index): return index
def nvmlDeviceGetMigMode(gpu): return 0, 0
def nvmlDeviceGetUUID(gpu): return f"GPU-{gpu}"
"""
BYTES = random.Random(1).randbytes(8 << 20)


@pytest.fixture(scope="module")
def caller(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Caller]:
    root = write_tree(tmp_path_factory.mktemp("ports"), {"nvml/pynvml.py": NVML, "echo.py": SERVER})
    with cluster(root) as running, Caller(running) as found:
        program = ["env", "-u", "CUDA_VISIBLE_DEVICES", f"PYTHONPATH={root}/nvml", *ZLAYERD]
        ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
        running.start_worker("a", running.token(), ports, program)
        running.wait_placeable("a", within=PATIENCE)
        found.service(
            "echo",
            f"exec {sys.executable} {root}/echo.py",
            ports={"main": "auto", "unused": "auto"},
            health={"tcp": True, "port": "main", "every": "100ms"},
        )
        yield found


def connected(port: int, kind: bytes) -> socket.socket:
    made = socket.create_connection(("127.0.0.1", port), PATIENCE)
    made.sendall(kind)
    return made


def test_several_connections_are_carried_at_once_until_ctrl_c(caller: Caller) -> None:
    with caller.started("port-forward", "echo", "0:main") as verb, contextlib.ExitStack() as stack:
        told = verb.stdout.readline().decode()
        port = int(re.fullmatch(r"127\.0\.0\.1:(\d+) leads to port main of echo\n", told)[1])
        connections = [stack.enter_context(connected(port, b"e")) for _ in range(8)]
        for number, one in enumerate(connections):
            one.sendall(bytes([number]))
        assert [one.recv(1)[0] for one in connections] == list(range(8))
        verb.send_signal(signal.SIGINT)
        assert verb.wait(PATIENCE) == 128 + signal.SIGINT
        with pytest.raises(ConnectionResetError):
            connections[0].recv(1)


def test_the_response_arrives_after_the_callers_half_close(caller: Caller) -> None:
    def hashed(data: bytes) -> bytes:
        with connected(forward.port, b"h") as one, one.makefile("rb") as answer:
            one.sendall(data)
            one.shutdown(socket.SHUT_WR)
            return answer.read()

    inputs = [b"", BYTES, BYTES[::-1]]
    with caller.api.port_forward("echo", "main") as forward, ThreadPoolExecutor() as pool:
        assert list(pool.map(hashed, inputs)) == [hashlib.sha256(one).digest() for one in inputs]


def test_all_input_arrives_after_the_replicas_half_close(caller: Caller) -> None:
    with caller.api.port_forward("echo", "main") as forward:
        with connected(forward.port, b"s") as one:
            assert one.recv(1) == b""
            one.sendall(BYTES * 4)
        stored = caller.sh(
            "echo", "timeout 30 sh -c 'until [ -s stored ]; do sleep 0.02; done'; cat stored"
        )
    assert stored == hashlib.sha256(BYTES * 4).hexdigest()


def test_only_declared_ports_are_reached(caller: Caller) -> None:
    main = caller.server.get("/api/v1/services/echo")["replicas"][0]["ports"]["main"]
    for port in ("other", int(caller.server.http.rpartition(":")[2])):
        with pytest.raises(Refused, match=rf"has no port {port}: choose one of main \({main}\)"):
            caller.api.port_forward("echo", port)
    with caller.api.port_forward("echo", main) as forward, connected(forward.port, b"e!") as one:
        assert one.recv(1) == b"!"
        with pytest.raises(Refused, match=f"can't listen on 127.0.0.1:{forward.port}"):
            caller.api.port_forward("echo", main, forward.port)


def test_forwarding_to_a_port_without_a_listener_closes_the_connection_and_reports_it(
    caller: Caller,
) -> None:
    with caller.started("port-forward", "echo", "0:unused") as verb:
        port = int(verb.stdout.readline().split()[0].partition(b":")[2])
        with connected(port, b"") as one:
            assert one.recv(1) == b""
        assert b"echo.0 does not listen on its port" in verb.stderr.readline()


def test_top_counts_the_children_and_gpus_are_shown_with_their_holders(caller: Caller) -> None:
    child = f"{sys.executable} -c 'held = b\"x\" * (64 << 20)\nwhile True: pass'; true"
    asked = {"cpu": 0.25, "memory": "128MiB", "devices": {"gpu": 2}}
    caller.service("train", child, resources=asked)

    def is_seen() -> bool:
        (used,) = caller.api.top("train")
        return (used.cpu or 0) > 0 and used.memory_bytes > 64 << 20

    eventually(is_seen, within=PATIENCE, what=lambda: str(caller.api.top()))
    head, echo, train = caller.shown("top").splitlines()
    assert head.split()[:3] == ["NAME", "NODE", "CPU"]
    assert echo.split()[:2] == ["echo.0", "a"]
    assert re.fullmatch(r"train\.0 +a +[\d.]+ +0\.25 +[\d.]+ ?MiB +128(\.0)? ?MiB +2\b.*", train)
    metrics = caller.server.client.get("/metrics/usage").text
    found = dict(re.findall(r'zlayer_replica_(\w+){index="0",name="train",.*} (.+)', metrics))
    assert float(found.pop("memory_bytes")) > 64 << 20
    assert float(found.pop("cpu_cores")) >= 0
    assert [*map(float, found.values())] == [0.25, 128 << 20, 2]
    assert "2/4: train 2" in caller.shown("node", "ls")
    assert re.search(r"gpus:? +2/4: train 2", caller.cli("status")[1].decode())
    caller.remove("services", "train")
    with pytest.raises(zl.ServiceNotFound, match="there is no service or job nothing"):
        caller.api.top("echo", "nothing")


def test_a_run_is_found_while_a_later_one_waits_for_it(caller: Caller) -> None:
    caller.declare("jobs", "edited", "exec sleep 600", count=2, resources={"cpu": 0.1})
    eventually(
        lambda: all(caller.cli("exec", f"edited.{n}", "--", "true")[0] == 0 for n in (0, 1)),
        within=PATIENCE,
        what="both tasks run",
    )
    caller.declare("jobs", "edited", "true", resources={"cpu": 0.2, "devices": {"gpu": 1}})
    assert caller.sh("edited.1", "echo in") == "in\n"
    assert [(one.asked_cpu, one.gpus) for one in caller.api.top("edited")] == [(0.1, 0)] * 2
    assert "waiting for the end of run 1" in caller.shown("job", "ls")
    code, _, err = caller.cli("job", "cancel", "edited.1")
    assert code == 4
    assert "`zlayerd job cancel edited --task 1` cancels one task" in err
    _, out, err = caller.cli("job", "cancel", "edited", "--wait")
    assert re.search(r"edited: run 1 cancel\w+, run 2 cancel\w+", out.decode() + err)
    caller.remove("jobs", "edited")


def test_a_task_is_found_in_the_earlier_of_two_runs(caller: Caller) -> None:
    keys = {"schedule": {"cron": "0 0 29 2 *", "overlap": "allow"}, "resources": {"cpu": 0.1}}
    for count in (2, 1):
        caller.declare("jobs", "twice", "exec sleep 600", count=count, env={"OF": count}, **keys)
        caller.shown("job", "trigger", "twice")
        eventually(
            lambda n=count: caller.cli("exec", "twice.0", "--", "printenv", "OF")[1] == b"%d\n" % n,
            within=PATIENCE,
            what="the newest run is entered",
        )
    assert caller.sh("twice.1", "echo $OF") == "2\n"
    caller.remove("jobs", "twice")


def test_a_port_of_a_run_can_be_forwarded(caller: Caller, tmp_path: Path) -> None:
    words = ("--name", "notebook", "--port", "main", "--workdir", tmp_path)
    caller.shown("run", "-d", *words, "--", sys.executable, "-c", SERVER)

    def echoes() -> bool:
        with (
            contextlib.suppress(Refused, OSError),
            caller.api.port_forward("notebook", "main") as forward,
            socket.create_connection(("127.0.0.1", forward.port), PATIENCE) as connection,
        ):
            connection.sendall(b"ex")
            return connection.recv(1) == b"x"
        return False

    eventually(echoes, within=PATIENCE, what="the task answers")
    caller.remove("jobs", "notebook")


def test_job_ps_shows_what_the_tasks_have_used(caller: Caller) -> None:
    work = "import time\nheld = b'x' * (64 << 20)\nwhile time.process_time() < 0.2: pass"
    run = caller.job("used", f'{sys.executable} -c "{work}"; true', count=2)["run"]
    used = run["usage"]
    assert used["cpu_ms"] >= 380
    assert used["peak_bytes"] > 64 << 20
    assert 190 <= used["slowest_ms"] <= run["busy_ms"]
    metrics = caller.server.client.get("/metrics").text
    assert re.search(rf'job_cpu_seconds{{job_name="used".*}} {used["cpu_ms"] / 1000}\n', metrics)
    line = rf"used: .* of CPU in .*, peak memory .*MiB; slowest: task {used['slowest_task']}, "
    assert re.search(line, caller.shown("job", "ps", "used"))


def test_a_forwarded_port_and_an_interactive_task_are_one_event_each(caller: Caller) -> None:
    with caller.api.port_forward("echo", "main") as forward:
        for _ in range(3):
            with socket.create_connection(("127.0.0.1", forward.port), PATIENCE) as connection:
                connection.sendall(b"ex")
                assert connection.recv(1) == b"x"
    caller.shown("run", "-i", "--name", "shell", "--", "cat")
    details = [one["detail"] for one in caller.server.events(0) if one["kind"] == "replica_entered"]
    assert [details.count(one) for one in ("port-forward echo.0", "run -i shell.0")] == [1, 1]

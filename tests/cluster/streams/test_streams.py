"""Output and WebSockets on three servers, with a worker that is connected to the first."""

import asyncio
import contextlib
import itertools
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest
from websockets.asyncio.client import connect as connect_async
from websockets.exceptions import ConnectionClosedOK, InvalidStatus
from websockets.sync.client import ClientConnection, connect

from tests.cluster.support.servers import OneServer, Servers, servers
from tests.harness import ZLAYERD, eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.api.sockets import SOCKETS_MAX
from zlayer_native.errors import ApiError
from zlayer_native.model.scalars import units
from zlayer_native.model.streams import frames

pytestmark = pytest.mark.cluster

EVENTS, TOKENS = "/api/v1/cluster/events", "/api/v1/cluster/api-tokens"
#: Lines of each replica of the services `a` and `b`: more than one read returns.
LINES = 100_000
#: Counts until a file exists, then writes `end`.
COUNTER = """
import itertools, os, signal, sys, time
for number in itertools.takewhile(lambda _: not os.path.exists(sys.argv[1]), itertools.count()):
    print(number, flush=True)
    time.sleep(0.001)
print("end", number, flush=True)
signal.pause()
"""
#: Task 0 writes numbered lines of 4,000 bytes, and notes in a file that its pipe has stayed full.
WRITER = """
import os, pathlib, select, sys
note = pathlib.Path(sys.argv[2])
for number in range(int(sys.argv[1]) if os.environ["TASK_INDEX"] == "0" else 0):
    if not select.select([], [1], [], 1)[1]:
        note.write_text("waits")
    os.write(1, b"%03999d\\n" % number)
if os.environ["TASK_INDEX"] == "0":
    note.write_text("done")
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with servers(tmp_path_factory.mktemp("streams")) as running:
        running.lead(running[1])
        running.start_worker("worker", running.token(), [running[1]])
        running.wait_settled()
        for name, replicas in (("a", 2), ("b", 1)):
            apply(running[1], name, ["sh", "-c", f"seq {LINES}; exec sleep 999"], replicas)
        with library(running[1]) as connection:
            for name, slot in (("a", 0), ("a", 1), ("b", 0)):
                lines = connection.services.logs(name, slot=slot, follow=True, tail=10)
                assert any(line.text == str(LINES) for line in lines)
        yield running


@pytest.fixture
def server(cluster: Servers) -> OneServer:
    """A server that does not hold the worker's session."""
    return next(one for one in cluster.others(cluster.leader()) if one.node_id != 1)


def library(server: OneServer) -> blocking.Connection:
    return blocking.connect(server.url, token_file=server.admin_token)


def apply(server: OneServer, name: str, command: list[str], replicas: int = 1) -> None:
    service = {"name": name, "exec": command, "replicas": replicas}
    with library(server) as connection:
        change = connection.services.apply({**service, "update": {"healthy_for": "10ms"}})
        connection.services.wait(change, PATIENCE)


@contextlib.contextmanager
def started(asked: list[OneServer], *args: str) -> Iterator[subprocess.Popen[bytes]]:
    """A command that asks these servers, with pipes for its output."""
    where = {"ZLAYER_ADDR": ",".join(one.url for one in asked)}
    where["ZLAYER_TOKEN"] = asked[0].admin_token.read_text().strip()
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*ZLAYERD, *args], env=os.environ | where, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def new_secret(server: OneServer, name: str, scope: str = "operate") -> str:
    made = server.client.post(TOKENS, json={"name": name, "scope": scope}).raise_for_status()
    headers = {"Authorization": f"Bearer {made.json()['secret']}"}
    eventually(
        lambda: server.client.get("/api/v1/whoami", headers=headers).is_success,
        within=PATIENCE,
        what="the server knows the token",
    )
    return made.json()["secret"]


def opened(server: OneServer, path: str, secret: str | None, **options: Any) -> ClientConnection:
    headers = {"Authorization": f"Bearer {secret}"} if secret else {}
    options |= {"additional_headers": headers, "open_timeout": PATIENCE, "max_queue": None}
    return connect(f"ws://{server.http}{path}", proxy=None, max_size=None, **options)


def refusal(server: OneServer, path: str, secret: str | None, **options: Any) -> tuple[int, str]:
    """The status and code of a refused handshake; 101 if it is accepted."""
    try:
        with opened(server, path, secret, **options):
            return 101, ""
    except InvalidStatus as refused:
        return refused.response.status_code, json.loads(refused.response.body)["code"]


def stream_path(server: OneServer, kind: str) -> str:
    (replica,) = server.get("/api/v1/services/b")["replicas"]
    return f"/api/v1/streams/{kind}?node={replica['node_id']}&replica=b.0.{replica['fence']}"


def last_word(socket: ClientConnection) -> dict[str, Any]:
    while True:
        message = socket.recv(PATIENCE)
        if isinstance(message, str) and (end := json.loads(message).get("end")):
            with pytest.raises(ConnectionClosedOK):
                socket.recv(PATIENCE)
            return end


def test_tail_prints_the_last_lines_of_each_replica_of_several_services(server: OneServer) -> None:
    done = server.cli("service", "logs", "a", "b", "--tail", "3", "-o", "json")
    assert done.returncode == 0, done.stderr
    by_replica: dict[str, list[str]] = {}
    for line in map(json.loads, done.stdout.splitlines()):
        by_replica.setdefault(line["replica"], []).append(line["text"])
    last = [str(number) for number in range(LINES - 2, LINES + 1)]
    assert by_replica == dict.fromkeys(("a.0", "a.1", "b.0"), last)


def test_a_long_tail_is_complete_and_a_missing_service_is_reported(server: OneServer) -> None:
    done = server.cli("service", "logs", "none", "b", "--tail", str(LINES - 5))
    assert done.stdout.splitlines() == [f"b.0 | {number}" for number in range(6, LINES + 1)]
    assert done.returncode != 0
    assert "none" in done.stderr


def test_a_run_with_a_stalled_reader_loses_no_output_and_blocks_no_other_stream(
    server: OneServer, tmp_path: Path
) -> None:
    """Of two tasks, because the log of a single one keeps 500 MiB."""
    count, note = 25_000, tmp_path / "note"
    command = [sys.executable, "-c", WRITER, str(count), str(note)]
    with started([server], "run", "--name", "stalled", "-n", "2", "--", *command) as run:
        assert int(run.stdout.readline()) == 0
        note.unlink(missing_ok=True)  # It may have waited for the reader's start.
        numbers = [0, *(int(run.stdout.readline()) for _ in range(4000))]
        eventually(note.exists, within=PATIENCE, what="the task waits")
        with library(server) as other:
            logs = other.jobs.get("stalled").job.logs
            assert units.byte_count(logs.max_bytes) * logs.files < count * 4000 * 0.6
            (line,) = other.jobs.logs("stalled", 0, tail=1)
            assert len(line.text) <= 3999
            assert other.exec("b", ["echo", "a"]).stdout == b"a\n"
            assert [line.text for line in other.services.logs("b", tail=1)] == [str(LINES)]
        assert note.read_text() != "done"
        numbers += map(int, run.stdout)
        assert (run.wait(PATIENCE), run.stderr.read()) == (0, b"")
    assert numbers == [*range(count)]


def test_a_revoked_token_ends_its_sockets_and_says_why(server: OneServer) -> None:
    secret = new_secret(server, "revoked")
    paths = [EVENTS, "/api/v1/values", "/api/v1/services", "/api/v1/services/b/logs?tail=1"]
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(opened(server, path, secret)) for path in paths]
        sockets.append(stack.enter_context(opened(server, stream_path(server, "exec"), secret)))
        sockets[-1].send(frames.pack({"argv": ["sh", "-c", "echo $$; exec sleep 999"]}))
        messages = (frames.unpack(one)[1] for one in sockets[-1] if isinstance(one, bytes))
        pid = int(next(filter(None, messages)))
        connection = stack.enter_context(blocking.connect(server.url, token=secret))
        lines = connection.services.logs("b", follow=True, tail=1)
        assert next(lines).text == str(LINES)

        server.client.delete(f"{TOKENS}/revoked").raise_for_status()
        for end in map(last_word, sockets):
            assert (end["status"], end["code"]) == (401, "not_authenticated")
        with pytest.raises(ApiError, match="valid bearer token"):
            next(lines)
    eventually(lambda: not psutil.pid_exists(pid), within=PATIENCE, what="the command has ended")


def test_a_handshake_needs_a_token_the_right_scope_and_the_same_origin(server: OneServer) -> None:
    secret, stream = new_secret(server, "reader", "read"), stream_path(server, "exec")
    assert refusal(server, EVENTS, secret, origin=server.url) == (101, "")
    assert refusal(server, EVENTS, secret, origin="http://other.invalid") == (403, "cross_origin")
    assert refusal(server, EVENTS, secret, origin="null") == (403, "cross_origin")
    assert refusal(server, EVENTS, None) == (401, "not_authenticated")
    assert refusal(server, stream, "wrong") == (401, "not_authenticated")
    assert refusal(server, stream, secret)[0] == 403
    assert refusal(server, "/api/v1/values", secret)[0] == 403
    assert refusal(server, "/api/v1/services/none/logs", secret) == (404, "service_not_found")
    assert refusal(server, f"{EVENTS}?after=x", secret) == (400, "invalid_request")
    assert "ASGI" not in server.log.read_text()


async def test_connections_per_token_are_limited_and_released_on_close(server: OneServer) -> None:
    def connections() -> float:
        return server.metric("zlayer_http_connections")

    def wait_connections(count: int) -> None:
        eventually(lambda: connections() == count, within=PATIENCE, what=f"{count} connections")

    secret, path = new_secret(server, "many"), "/api/v1/values?prefix=none"
    options = {"additional_headers": {"Authorization": f"Bearer {secret}"}, "proxy": None}
    wait_connections(1)  # The one that asks.

    async def open_one() -> Any:
        async with asyncio.timeout(PATIENCE):
            while True:
                try:
                    url = f"ws://{server.http}{path}"
                    return await connect_async(url, open_timeout=PATIENCE, **options)
                except InvalidStatus as refused:
                    if refused.response.status_code != 503:  # An election, on a busy machine.
                        raise
                await asyncio.sleep(0.1)

    sockets = await asyncio.gather(*(open_one() for _ in range(SOCKETS_MAX)))
    try:
        wait_connections(1 + SOCKETS_MAX)
        assert refusal(server, path, secret) == (429, "too_many_streams")
        assert refusal(server, path, new_secret(server, "another")) == (101, "")
        for socket in sockets[::2]:  # Half of them end without a closing handshake.
            socket.transport.abort()
    finally:
        await asyncio.gather(*(socket.close() for socket in sockets))
    wait_connections(1)
    eventually(lambda: refusal(server, path, secret)[0] == 101, within=PATIENCE, what="room")


def test_a_followers_death_loses_and_repeats_no_line(
    cluster: Servers, server: OneServer, tmp_path: Path
) -> None:
    stop, numbers = tmp_path / "stop", []
    apply(server, "counter", [sys.executable, "-c", COUNTER, str(stop)])
    with started([server, *cluster.others(server)], "service", "logs", "-f", "counter") as logs:
        texts = (line.partition(b" | ")[2] for line in logs.stdout if b" | " in line)
        numbers += map(int, itertools.islice(texts, 500))
        server.kill()
        try:
            # Lines that were written after its death have arrived before the counter stops.
            with library(cluster.leader()) as connection:
                lines = connection.services.logs("counter", tail=1, follow=True)
                newest = next(line for line in lines if line.stream == "stdout")
            while numbers[-1] <= int(newest.text):
                numbers.append(int(next(texts)))
            stop.touch()
            while not (text := next(texts)).startswith(b"end"):
                numbers.append(int(text))
        finally:
            cluster.restart(server)
    assert numbers == [*range(int(text.split()[1]) + 1)]
    cluster.wait_settled()

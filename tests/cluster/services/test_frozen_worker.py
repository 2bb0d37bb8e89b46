"""A log that nobody reads stops no daemon, and a daemon that is frozen is not `ok`."""

import contextlib
import os
import signal
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness import ZLAYERD, Process, Server, cluster, event_kinds, eventually
from tests.patience import PATIENCE
from zlayer_native.replicas.guard import GuardClient, end_guard

pytestmark = pytest.mark.cluster

#: Seconds until a daemon counts as stalled.
STALL = 30
#: A worker daemon whose main thread waits for the pipe `thaw` after SIGUSR1.
FREEZABLE = """
import signal, sys
from zlayer_native.cli.run import run
thaw = sys.argv.pop(1)
signal.signal(signal.SIGUSR1, lambda *_: open(thaw).close())
run()
"""
#: A program that embeds a worker, and then holds the GIL.
EMBEDDER = """
import ctypes, sys, zlayer_native as zl
server, token, folder = sys.argv[1:]
worker = zl.Worker(servers=[server], token_file=token, data_dir=folder, name="embedder")
worker.service("embedded")(print)
with worker:
    worker.wait_ready(600)
    print("holding the GIL", flush=True)
    ctypes.PyDLL(None).sleep(600)
"""


@contextlib.contextmanager
def full_pipe(path: Path) -> Iterator[None]:
    os.mkfifo(path, 0o600)
    descriptor = os.open(path, os.O_RDWR | os.O_NONBLOCK)
    try:
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(descriptor, b"\n" * 4096)
        yield
    finally:
        os.close(descriptor)


def run_service(server: Server) -> None:
    server.client.put("/api/v1/services/web", json={"exec": ["sleep", "600"]}).raise_for_status()

    def states() -> list[str]:
        return [replica["state"] for replica in server.get("/api/v1/services/web")["replicas"]]

    eventually(lambda: states() == ["healthy"], within=PATIENCE, what="the replica runs")


def test_a_worker_whose_log_is_blocked_works_and_stops(tmp_path: Path) -> None:
    with cluster(tmp_path) as server, full_pipe(journal := tmp_path / "journal"):
        program = ["sh", "-c", 'exec "$@" 2>"$0"', str(journal), *ZLAYERD]
        worker = server.start_worker("a", server.token(), program=program)
        run_service(server)
        server.client.delete("/api/v1/services/web").raise_for_status()
        assert worker.terminate() == 0


async def test_a_guard_whose_log_is_blocked_answers(tmp_path: Path) -> None:
    with full_pipe(tmp_path / "guard.log"):
        guard = await GuardClient.open(tmp_path)
        try:
            with contextlib.chdir(tmp_path), socket.socket(socket.AF_UNIX) as caller:
                caller.settimeout(PATIENCE)
                caller.connect("guard.sock")
                caller.sendall(b"\xff" * 16)  # The guard logs a malformed frame, and then hangs up.
                while caller.recv(4096):
                    pass
            await (await GuardClient.connect(tmp_path)).close()
        finally:
            await guard.close()
            await end_guard(tmp_path, timeout_ms=0)


def test_a_frozen_daemon_is_stalled_and_a_program_that_holds_the_gil_is_not(tmp_path: Path) -> None:
    os.mkfifo(thaw := tmp_path / "thaw")
    with cluster(tmp_path) as server, contextlib.ExitStack() as exits:
        arguments = [server.workers, str(server.token()), str(tmp_path / "embedder")]
        embedder = Process(arguments, tmp_path / "embedder.log", [sys.executable, "-c", EMBEDDER])
        exits.callback(embedder.close)
        eventually(lambda: "holding" in embedder.text(), within=PATIENCE, what=embedder.text)
        program = [sys.executable, "-c", FREEZABLE, str(thaw)]
        worker = server.start_worker("a", server.token(), program=program)
        run_service(server)

        def wait_for_event(kind: str) -> None:
            eventually(
                lambda: kind in event_kinds(server.events(), "a"),
                within=STALL + PATIENCE,
                what=kind,
            )

        worker.signal(signal.SIGUSR1)
        wait_for_event("stalled")
        status = server.cli_result("status", "--check")
        assert status.returncode != 0
        assert "1 node stalled" in status.stdout
        thaw.write_text("")
        wait_for_event("stall_ended")
        assert server.states()["embedder"] == "Ready"
        assert "stalled" not in event_kinds(server.events(), "embedder")

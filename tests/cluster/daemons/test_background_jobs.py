"""Daemons and the shell that starts them: background jobs ignore SIGINT, and SIGTERM ends all."""

import os
import signal
from pathlib import Path

import pytest

from tests.harness import ZLAYERD, Process, cluster

pytestmark = pytest.mark.cluster

#: Becomes the program with SIGINT ignored, as a shell starts what ends with `&`.
IN_BACKGROUND = ["sh", "-c", 'trap "" INT; exec "$@"', "sh", *ZLAYERD]


def ignores_interrupts(process: Process) -> bool:
    """What the kernel does with a SIGINT that it gets from now on."""
    lines = Path(f"/proc/{process.pid}/status").read_text().splitlines()
    ignored = next(line.split()[1] for line in lines if line.startswith("SigIgn:"))
    return bool(int(ignored, 16) & 1 << signal.SIGINT - 1)


def test_daemons_started_in_the_background_ignore_sigint(tmp_path: Path) -> None:
    with cluster(tmp_path) as running:
        assert not ignores_interrupts(running.server)
        running.server.terminate()
        server = running.start_server(IN_BACKGROUND)
        worker = running.start_worker("w1", running.token(), program=IN_BACKGROUND)
        running.wait_states({"w1": "Ready"}, within=60)
        for process in (worker, server):
            assert ignores_interrupts(process)
            process.signal(signal.SIGINT)
            # The first signal that it takes is this one: a second would end it at once.
            assert process.terminate(within=60) == 0, process.text()


@pytest.mark.timeout(300)
def test_sigterm_stops_a_worker_that_waits_for_its_token(tmp_path: Path) -> None:
    pipe = tmp_path / "token"
    os.mkfifo(pipe)
    args = ["worker", "--server", "127.0.0.1:1", "--data-dir", str(tmp_path / "w")]
    process = Process([*args, "--token-file", str(pipe)], tmp_path / "log")
    try:
        with pipe.open("wb"):  # Opened once the worker reads; then nothing is written.
            process.terminate(within=30)
    finally:
        process.close()

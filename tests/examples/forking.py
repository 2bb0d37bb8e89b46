"""Starts and ends programs that keep a pool of processes."""

import contextlib
import re
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import psutil

from tests.harness import NO_CAS, Process, eventually
from tests.patience import LONG_PATIENCE, PATIENCE
from tests.ports import free_port


@contextlib.contextmanager
def started(module: str, args: list[str], log: Path) -> Iterator[Process]:
    """Runs a program; at the end kills it, and the processes that it forked."""
    process = Process(args, log, [sys.executable, "-m", module])
    try:
        yield process
    except BaseException as error:
        error.add_note(process.text())
        raise
    finally:
        if process.popen.poll() is None:
            process.signal(signal.SIGSTOP)  # It would replace them.
            for child in psutil.Process(process.pid).children(recursive=True):
                with contextlib.suppress(psutil.NoSuchProcess):
                    child.kill()
            process.kill()
        process.close()


def request(method: str, url: str) -> httpx.Response:
    """Makes a request on a connection of its own, which any worker may accept."""
    return httpx.request(method, url, timeout=PATIENCE, verify=NO_CAS, trust_env=False)


def wait_for_log(process: Process, text: str, count: int = 1) -> None:
    """Waits until a program has written a text so many times."""

    def has_written() -> bool:
        assert process.is_running
        return process.text().count(text) >= count

    eventually(has_written, within=LONG_PATIENCE, what=f"{text!r} in the log")


@contextlib.contextmanager
def gunicorn(args: list[str], log: Path) -> Iterator[tuple[Process, str]]:
    """Runs gunicorn; yields it and its URL. It must stop cleanly, and have lost no worker."""
    address = f"127.0.0.1:{free_port()}"
    options = ["--bind", address, "--no-control-socket", "--timeout", "0"]
    with started("gunicorn", [*options, *args], log) as process:
        wait_for_log(process, "Booting worker")
        yield process, f"http://{address}"
        stop_cleanly(process)


@contextlib.contextmanager
def uvicorn(app: str, workers: int, log: Path) -> Iterator[tuple[Process, str]]:
    """Runs uvicorn, as `gunicorn` does."""
    port = free_port()
    args = [app, f"--workers={workers}", f"--port={port}", "--no-access-log"]
    # By default uvicorn replaces a process that stalls for five seconds. It also waits this long
    # for a process that exits during a check, so the time must be well below `LONG_PATIENCE`.
    with started("uvicorn", [*args, "--timeout-worker-healthcheck=45"], log) as process:
        wait_for_log(process, "Application startup complete", workers)
        yield process, f"http://127.0.0.1:{port}"
        stop_cleanly(process)


def stop_cleanly(process: Process) -> None:
    """Stops a program, which must not have logged an error."""
    assert process.terminate() == 0, process.text()
    assert not re.search("Traceback|ERROR|CRITICAL|panicked", process.text()), process.text()

"""Starts and ends programs that keep a pool of processes."""

from __future__ import annotations

import contextlib
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil

from tests.harness import Process


@contextlib.contextmanager
def started(module: str, args: list[str], log: Path) -> Iterator[Process]:
    """Runs a program; at the end kills it, and the processes that it forked."""
    process = Process(args, log, [sys.executable, "-m", module])
    try:
        yield process
    finally:
        if process.popen.poll() is None:
            process.signal(signal.SIGSTOP)  # It would replace them.
            for child in psutil.Process(process.pid).children(recursive=True):
                with contextlib.suppress(psutil.NoSuchProcess):
                    child.kill()
            process.kill()
        process.close()

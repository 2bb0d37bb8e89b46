"""Gives the command of `salloc` its caller's input and terminal in a job on several nodes.

A caller can attach only to a job with one task. So `hold` takes the script's place, and the caller
runs `enter` beside it, as with `zlayerd exec`. The job ends with the command, or with its caller.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import subprocess

from zlayer_native.slurm.launcher.environment import read_variables
from zlayer_native.slurm.launcher.folder import CALLER, open_socket
from zlayer_native.slurm.launcher.limits import caller_limits, set_limits
from zlayer_native.slurm.launcher.plan import Refusal

#: Seconds for which the nodes stay allocated to a caller that may have gone while the job waited.
_CALLER_SECS = 60


def hold(command: list[str], folder: str) -> int:
    """Pass the command and this process's settings to `enter`; return the command's exit code."""
    os.mkdir(own := f"{folder}/{CALLER}")
    with open_socket(own, listens=True) as listener:
        open(f"{own}/ready", "wb").close()
        listener.settimeout(_CALLER_SECS)
        try:
            connection, _ = listener.accept()
        except OSError:
            raise Refusal(f"its caller has not connected within {_CALLER_SECS} s") from None
    settings = command, read_variables(), os.umask(0o077), caller_limits()
    with connection, connection.makefile("rb") as answer:
        connection.sendall(json.dumps(settings).encode())
        connection.shutdown(socket.SHUT_WR)
        return int(answer.read() or 128 + signal.SIGHUP)


def enter(folder: str) -> int:
    """Run the command of `hold` on this process's streams, and report its exit code."""
    for number in (signal.SIGINT, signal.SIGQUIT):  # The terminal sends them to the command too.
        signal.signal(number, lambda *_: None)
    with open_socket(f"{folder}/{CALLER}") as connection, connection.makefile("rb") as settings:
        command, env, umask, limits = json.load(settings)
        set_limits(limits)
        # The worker finds the processes that it must stop by its own variables.
        env.update(item for item in os.environ.items() if item[0].startswith("ZLAYER_"))
        try:
            code = subprocess.call(command, env=env, umask=umask)  # noqa: S603
        except OSError as error:
            os.write(2, os.fsencode(f"error: {command[0]} can't be started: {error.strerror}\n"))
            code = 127
        code = 128 - code if code < 0 else code
        with contextlib.suppress(OSError):  # The job has been stopped.
            connection.sendall(b"%d" % code)
    return code

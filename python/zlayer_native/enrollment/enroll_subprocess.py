"""Runs enrolments and renewals in a short-lived subprocess, so that this process never loads grpc.

grpc.aio has one completion queue per process: it needs a single event loop, and a fork while it is
in use breaks it in the child. The host process of a worker may have loops, grpc and forks of its
own. Two subprocesses a day cost little. `docs/decisions/0008-enrolment-in-a-process-of-its-own.md`
has the figures.
"""

import asyncio
import contextlib
import json
import os
import subprocess
import threading
from collections.abc import Callable, Mapping
from typing import IO, Any, cast

from zlayer_native.enrollment.error_codec import decode_error
from zlayer_native.errors import ZLayerError
from zlayer_native.system.processes import own_package
from zlayer_native.system.processes.interpreter import find_interpreter

#: Program of the subprocess: imports the package from the same `sys.path` as this process.
_BOOT = (
    "import gc, json, sys; gc.set_threshold(100_000);"  # Its imports leave little garbage.
    " sys.path[:] = json.loads(sys.stdin.readline());"
    " from zlayer_native.enrollment.enroll_helper import main; main()"
)
#: Bytes kept of standard output and standard error. Responses are below 16 KiB.
_OUTPUT_BYTES_MAX, _ERRORS_BYTES_MAX = 64 * 1024, 4 * 1024

#: Seconds for the child to exit after its response. It normally needs about a millisecond.
_EXIT_SECS = 1.0
#: Seconds to wait for a killed child to exit.
_KILL_SECS = 1.0
_REAPER_NAME = "zlayer-reaper"
#: Seconds between polls of an exiting child.
_POLL_SECS = 0.005

#: Called with the error of each round that failed and will be repeated.
FailureCallback = Callable[[ZLayerError], None]


async def run_enroll_subprocess(
    request: Mapping[str, Any], on_failure: FailureCallback
) -> dict[str, Any]:
    """Run a request of `enroll_helper` and return its result. Cancellation ends the subprocess.

    The request is sent through a pipe, so its token never appears in an argument, the environment
    or a file.

    Raises:
        ZLayerError: the error of the subprocess; or it could not be started, or gave no answer.
    """
    child = _start()
    has_responded = False
    try:
        responses = _Pipe(cast("IO[bytes]", child.stdout), _OUTPUT_BYTES_MAX)
        stderr = _Pipe(cast("IO[bytes]", child.stderr), _ERRORS_BYTES_MAX)
        try:
            _send(child, request)
            while (line := await responses.line()) is not None:
                response = json.loads(line)
                if "failed" in response:
                    on_failure(decode_error(response["failed"]))
                    continue
                has_responded = True
                if "error" in response:
                    raise decode_error(response["error"])
                done: dict[str, Any] = response["done"]
                return done
            last_line, has_responded = await stderr.last_line(), True
        finally:
            responses.close()
            stderr.close()
    finally:
        code = await _stop_child(child, _EXIT_SECS if has_responded else 0.0)
    raise ZLayerError(f"the enrolment helper ended without an answer ({code}): {last_line}")


def _start() -> subprocess.Popen[bytes]:
    python = find_interpreter()
    environment = {key: value for key, value in os.environ.items() if key != "NOTIFY_SOCKET"}
    try:
        return subprocess.Popen(  # noqa: S603 - the same interpreter, with the code above
            [python, "-I", "-c", _BOOT],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,  # Ctrl-C in a terminal is handled by this process.
            env=environment,
        )
    except OSError as error:
        raise ZLayerError(f"the enrolment helper can't be started: {python!r}: {error}") from error


def _send(child: subprocess.Popen[bytes], request: Mapping[str, Any]) -> None:
    """Write the request.

    The pipe stays open, so that EOF tells the child that its parent exited.
    """
    try:
        paths = own_package.search_path()
    except OSError as error:
        raise ZLayerError(str(error)) from error
    content = f"{json.dumps(paths)}\n{json.dumps(dict(request))}\n"
    with contextlib.suppress(BrokenPipeError):  # It has ended; its standard error says why.
        stdin = cast("IO[bytes]", child.stdin)
        stdin.write(content.encode())
        stdin.flush()


async def _stop_child(child: subprocess.Popen[bytes], exit_secs: float) -> str:
    """Give the child `exit_secs` to exit, then kill it; return its exit status as text."""
    for pipe in (child.stdin, child.stdout, child.stderr):
        with contextlib.suppress(BrokenPipeError):
            cast("IO[bytes]", pipe).close()
    try:
        if not await _wait_for_exit(child, exit_secs):
            child.kill()
            await _wait_for_exit(child, _KILL_SECS)
    finally:
        # The wait was cancelled, or the child is stuck in the kernel, such as on a hung disk. Reap
        # it in the background.
        if child.poll() is None:
            child.kill()
            threading.Thread(target=child.wait, name=_REAPER_NAME, daemon=True).start()
    if (code := child.returncode) is None:
        return "killed"
    return f"signal {-code}" if code < 0 else f"exit code {code}"


async def _wait_for_exit(child: subprocess.Popen[bytes], seconds: float) -> bool:
    """Wait for the exit of the child, `seconds` at most, without blocking the event loop."""
    # This polls, because a pidfd needs Linux 5.3 and the child is gone after a poll or two.
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    while child.poll() is None:
        if loop.time() >= deadline:
            return False
        await asyncio.sleep(_POLL_SECS)
    return True


class _Pipe:
    """Reads a child's pipe on an event loop that can watch descriptors, such as uvloop."""

    def __init__(self, pipe: IO[bytes], bytes_max: int) -> None:
        self._descriptor = pipe.fileno()
        self._bytes_max = bytes_max
        self._content = b""
        self._arrived = asyncio.Event()
        self._is_open = True
        self._loop = asyncio.get_running_loop()
        os.set_blocking(self._descriptor, False)
        self._loop.add_reader(self._descriptor, self._read)

    def _read(self) -> None:
        try:
            chunk = os.read(self._descriptor, 65_536)
        except BlockingIOError:
            return
        self._content = (self._content + chunk)[-self._bytes_max :]
        if not chunk:
            self.close()
        self._arrived.set()

    def close(self) -> None:
        """Stop reading."""
        if self._is_open:
            self._is_open = False
            self._loop.remove_reader(self._descriptor)

    async def line(self) -> bytes | None:
        """Return the next line, or None at the end."""
        while True:
            line, newline, rest = self._content.partition(b"\n")
            if newline:
                self._content = rest
                return line
            if not self._is_open:
                return None
            self._arrived.clear()
            await self._arrived.wait()

    async def last_line(self) -> str:
        """Read to the end; return the last line that is not blank."""
        while self._is_open:
            self._arrived.clear()
            await self._arrived.wait()
        lines = self._content.decode(errors="replace").split("\n")
        return next((line for line in reversed(lines) if line.strip()), "it said nothing")

"""The command of `zlayerd lock`, run by the guard: it never outlives the lock.

The guard knows when the lock's lease ends, and stops the command by itself if this process is
killed or suspended. `rust/zlayer-guard/README.md` has its arguments and messages.
"""

import contextlib
import ctypes
import fcntl
import json
import os
import select
import signal
import socket
import subprocess
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NotRequired, TypedDict, cast

import psutil
import typer

from zlayer_native.cli import output
from zlayer_native.client.http.held_lock import HeldLock
from zlayer_native.errors import ZLayerError
from zlayer_native.system.processes import exits

#: Signals that the command gets in place of this process.
_PASSED_ON = (
    signal.SIGINT,
    signal.SIGTERM,
    signal.SIGHUP,
    signal.SIGQUIT,
    signal.SIGUSR1,
    signal.SIGUSR2,
    signal.SIGALRM,
)
#: Seconds between checks of the lease.
_LOOK_SECS = 0.05
#: Seconds for which child processes may outlive the main one before a note is printed.
_QUIET_SECS = 1.0
#: Reports after which the guard ends.
_LAST = ("ended", "not_started", "supervisor_killed")
_PACKET_BYTES_MAX = 4096
#: From linux/prctl.h.
_PR_SET_CHILD_SUBREAPER = 36


class _Report(TypedDict):
    """A message from the guard."""

    type: str
    reason: NotRequired[str]
    code: NotRequired[int]


class GuardedCommand:
    """A command under a lock that is held.

    Args:
        guard: the guard's program.
        held: the lock.
        command: the program and its arguments.
        stop_timeout: seconds from the start of a stop until SIGKILL.
    """

    def __init__(
        self, guard: Path, held: HeldLock, command: Sequence[str], stop_timeout: int
    ) -> None:
        self._guard = guard
        self._held = held
        self._command = command
        self._stop_timeout = stop_timeout
        self._lease = held.lease()
        self._is_lost = False
        self._channel, self._guards_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._channel.setblocking(False)

    def run(self) -> int:
        """Run it until all its processes have ended; return the exit code of `zlayerd lock`.

        Raises:
            typer.BadParameter: the command can't be started.
            ZLayerError: the guard failed; the command's processes were killed.
        """
        ignored = [number for number in _PASSED_ON if signal.getsignal(number) == signal.SIG_IGN]
        # Handlers for the signals that the caller ignores are installed only after the command has
        # started, so that the command inherits them as ignored.
        with self._channel, self._forwarding_signals(set(_PASSED_ON) - set(ignored)):
            inherited = _adopt_orphans()
            last: _Report = {"type": ""}
            try:
                guard = self._start()
                with self._forwarding_signals(set(ignored)):
                    last = self._follow(guard)
                    guard.send_signal(signal.SIGCONT)
                    guard.wait()
            finally:
                if last["type"] != "ended":
                    _kill_children(but=inherited)
        if last["type"] == "not_started":
            reason = last["reason"].partition(" (os error")[0]
            raise typer.BadParameter(f"{self._command[0]}: {reason}", param_hint="CMD")
        if last["type"] != "ended":
            raise ZLayerError(
                f"{self._guard} ended unexpectedly: all processes of the command were killed"
            )
        return exits.DEGRADED if self._is_lost else int(last["code"])

    def _start(self) -> subprocess.Popen[bytes]:
        with self._guards_end:
            # Duplicate the descriptor for the guard to inherit. The duplicate is 3 or higher, so it
            # never takes the place of a closed standard stream.
            descriptor = fcntl.fcntl(self._guards_end, fcntl.F_DUPFD, 3)
        numbers = (descriptor, self._stop_timeout * 1000, *self._lease)
        try:
            return subprocess.Popen(  # noqa: S603 - as asked
                [str(self._guard), "hold", *map(str, numbers), *self._command],
                env={**_callers_environment(), "ZLAYER_FENCE": str(self._held.fence)},
                close_fds=False,
            )
        except OSError as error:
            raise ZLayerError(f"{self._guard}: {error.strerror}") from error
        finally:
            os.close(descriptor)

    def _follow(self, guard: subprocess.Popen[bytes]) -> _Report:
        """Send each renewal to the guard, and print its reports; return the last report."""
        mention_at = None
        while True:
            if (lease := self._held.lease()) != self._lease:
                self._lease = lease
                guard.send_signal(signal.SIGCONT)  # A suspended guard would pass nothing on.
                self._send({"lease": lease._asdict()})
            report = self._receive()
            if report["type"] in _LAST:
                return report
            if report["type"] == "lost":
                self._is_lost = True
                _note(f"lock {self._held.name} is lost: {self._held.why}")
            elif report["type"] == "killing" and not self._is_lost:
                _note(f"the command did not stop within {self._stop_timeout} s: killing it")
            elif report["type"] == "outlived":
                mention_at = time.monotonic() + _QUIET_SECS
            if mention_at is not None and time.monotonic() >= mention_at:
                mention_at = None
                _note(
                    f"{self._command[0]} has ended; lock {self._held.name} is held until the"
                    " processes that it started have ended too"
                )

    def _receive(self) -> _Report:
        """Wait briefly for a report; its type is empty if none came."""
        poll = select.poll()
        poll.register(self._channel, select.POLLIN)
        poll.poll(_LOOK_SECS * 1000)
        try:
            packet = self._channel.recv(_PACKET_BYTES_MAX)
        # A guard that ends with unread requests causes one reset; its reports follow.
        except BlockingIOError, ConnectionResetError:
            return {"type": ""}
        return cast("_Report", json.loads(packet)) if packet else {"type": "supervisor_killed"}

    def _send(self, request: dict[str, object]) -> None:
        with contextlib.suppress(OSError):  # The guard has ended, as `_receive` will find.
            self._channel.send(json.dumps(request).encode())

    @contextlib.contextmanager
    def _forwarding_signals(self, numbers: set[signal.Signals]) -> Iterator[None]:
        def forward_signal(number: int, frame: object) -> None:
            self._send({"signal": number})

        before = {number: signal.signal(number, forward_signal) for number in numbers}
        try:
            yield
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)


def _adopt_orphans() -> set[psutil.Process]:
    """Make this process a subreaper, and return the children that it already has.

    If the guard is killed, the command's processes then become children of this process. Children
    that exist already are not the command's: a shell that ran `exec zlayerd` has left them.
    """
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    return set(_children())


def _kill_children(but: set[psutil.Process]) -> None:
    """Kill children, and then the orphans that they leave, until none is left."""
    while children := set(_children()) - but:
        for child in children:
            with contextlib.suppress(psutil.Error):
                child.kill()
        for child in children:
            with contextlib.suppress(ChildProcessError):
                os.waitpid(child.pid, 0)


def _children() -> list[psutil.Process]:
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)  # Raises if there are none.
        return psutil.Process().children()
    except OSError, psutil.Error:
        return []


def _callers_environment() -> dict[str, str]:
    """Return the environment without the LC_CTYPE that Python sets in the C locale."""
    environment = dict(os.environ)
    with contextlib.suppress(OSError):
        at_start = os.fsdecode(Path("/proc/self/environ").read_bytes()).split("\0")
        environment.pop("LC_CTYPE", None)
        for entry in at_start:
            if entry.startswith("LC_CTYPE="):
                environment["LC_CTYPE"] = entry.removeprefix("LC_CTYPE=")
    return environment


def _note(content: str) -> None:
    with contextlib.suppress(OSError):  # The terminal may be gone; the command needs its lock.
        output.note(content)

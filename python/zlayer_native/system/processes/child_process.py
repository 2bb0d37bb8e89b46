"""Child daemons of a command, which exit with it however it ends."""

import ctypes
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

#: The command of this installation's `zlayerd`.
ZLAYERD = (sys.executable, "-m", "zlayer_native.cli")
#: Environment variable with the parent's process id.
_PARENT = "ZLAYER_PARENT_PID"
#: From linux/prctl.h.
_PR_SET_PDEATHSIG = 1
#: Seconds for a child to stop after SIGTERM.
_STOP_SECS = 10.0


def die_with_parent() -> None:
    """Ask the kernel for SIGTERM when the parent of a `ChildProcess` dies; call it first."""
    parent = os.environ.pop(_PARENT, "")
    if not parent.isdigit():
        return
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if os.getppid() != int(parent):  # The parent died before the `prctl` call.
        sys.exit(0)


def as_child(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment that tells a child's `die_with_parent` about this process."""
    return {**environment, _PARENT: str(os.getpid())}


class LoggedProcess:
    """A child process with its output in a file.

    Args:
        command: the program and its arguments.
        log: file that its output is appended to.
        environment: all its variables.
        piped: whether standard input and output are pipes; the log then gets standard error.
        own_session: whether it gets a session of its own, which Ctrl-C does not reach.
    """

    def __init__(
        self,
        command: Sequence[str],
        log: Path,
        environment: Mapping[str, str],
        *,
        piped: bool = False,
        own_session: bool = False,
    ) -> None:
        self.log = log
        with log.open("ab") as output:
            self.popen = subprocess.Popen(  # noqa: S603 - our own program and arguments
                command,
                stdin=subprocess.PIPE if piped else subprocess.DEVNULL,
                stdout=subprocess.PIPE if piped else output,
                stderr=output,
                start_new_session=own_session,
                env=environment,
            )

    @property
    def pid(self) -> int:
        """Process id."""
        return self.popen.pid

    @property
    def is_running(self) -> bool:
        """Whether the process has not ended yet."""
        return self.popen.poll() is None

    def text(self) -> str:
        """Return its whole log."""
        return self.log.read_text(errors="replace")

    def log_tail(self, lines: int = 5) -> str:
        """Return the last lines of its log."""
        return "\n".join(self.text().splitlines()[-lines:])

    def signal(self, number: int) -> None:
        """Send a signal, unless it has ended."""
        self.popen.send_signal(number)

    def ask_to_stop(self) -> None:
        """Send SIGTERM."""
        if self.is_running:
            self.popen.terminate()

    def kill(self) -> None:
        """Send SIGKILL, and wait for the process to exit."""
        self.popen.kill()
        self.popen.wait()

    def stop(self) -> None:
        """Send SIGTERM, and SIGKILL if that takes too long."""
        self.ask_to_stop()
        try:
            self.popen.wait(_STOP_SECS)
        except subprocess.TimeoutExpired:
            self.kill()


class ChildProcess(LoggedProcess):
    """Process of this installation's `zlayerd`, in a session of its own: Ctrl-C does not reach it.

    Args:
        args: the verb and its arguments.
        log: file that its output is appended to.
        piped: whether standard input and output are pipes; the log then gets standard error.
    """

    def __init__(self, args: Sequence[str], log: Path, *, piped: bool = False) -> None:
        environment = plain_environment()
        # The kernel sends the parent-death signal when the spawning thread ends, so ask for it only
        # from the main thread, which lasts as long as the process.
        if threading.current_thread() is threading.main_thread():
            environment = as_child(environment)
        super().__init__([*ZLAYERD, *args], log, environment, piped=piped, own_session=True)


def plain_environment() -> dict[str, str]:
    """Return the environment without `ZLAYER_` variables, for a child that is set up by flags."""
    return {key: value for key, value in os.environ.items() if not key.startswith("ZLAYER_")}

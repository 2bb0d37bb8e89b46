"""Starting, finding and signalling the job's processes on this node."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import NamedTuple, NoReturn

from zlayer_native.slurm.launcher.limits import set_limits
from zlayer_native.slurm.launcher.loop import Loop

#: Seconds from SIGTERM to SIGKILL when the launcher stops processes itself; Slurm's `KillWait`.
KILL_AFTER_SECS = 30.0
_PR_SET_NAME, _PR_SET_CHILD_SUBREAPER = 15, 36
#: Positions in /proc/PID/stat, after the name.
_STATE, _PARENT, _SESSION, _STARTED = 0, 1, 3, 19


class Program(NamedTuple):
    """What a new process runs. Without `streams`, it shares the launcher's streams and terminal."""

    command: list[str]
    env: dict[str, str]
    folder: str
    umask: int
    limits: dict[str, int]
    streams: Sequence[int]


class Children:
    """The launcher's child processes, including the orphans that it adopts as a subreaper."""

    def __init__(self, loop: Loop) -> None:
        self._waiting: dict[int, Callable[[int], object]] = {}
        loop.on_signals(self._reap, signal.SIGCHLD)
        with contextlib.suppress(ImportError, OSError):  # Without it, the worker stops the orphans.
            import ctypes

            prctl = ctypes.CDLL(None).prctl
            prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1), 0, 0, 0)
            # Rename the process, so that a script's `pkill python` does not kill it.
            prctl(_PR_SET_NAME, b"sbatch-launcher", 0, 0, 0)

    def start(
        self, program: Program, ended: Callable[[int], object], failed: Callable[[OSError], int]
    ) -> int:
        """Start a process, and return its ID.

        Args:
            program: what it runs.
            ended: gets its exit code, which is negative for a signal.
            failed: is called in the new process if the program can't run; returns the exit code.
        """
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            if not (pid := os.fork()):
                _exec_in_child(program, failed)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        self._waiting[pid] = ended
        return pid

    def _reap(self, _: int) -> None:
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if call := self._waiting.pop(ended[0], None):
                    call(os.waitstatus_to_exitcode(ended[1]))


def _exec_in_child(program: Program, failed: Callable[[OSError], int]) -> NoReturn:
    code = 1
    try:
        if program.streams:
            os.setsid()  # So that `kill 0` spares the launcher.
        for standard, descriptor in enumerate(program.streams):
            os.dup2(descriptor, standard)
        for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
            signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        os.umask(program.umask)
        os.chdir(program.folder)
        env = {**program.env, "SLURM_TASK_PID": str(os.getpid())}
        set_limits(program.limits)
        try:
            os.execvpe(program.command[0], program.command, env)  # noqa: S606
        except OSError as error:
            raise OSError(error.errno, error.strerror, program.command[0]) from None
    except OSError as error:
        code = failed(error)
    finally:
        os._exit(code)


def _status(pid: int | str) -> list[bytes]:
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            return file.read().rpartition(b")")[2].split()
    except OSError:
        return []


def is_running(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    return bool(status := _status(pid)) and status[_STATE] != b"Z"


def own_age() -> float:
    """Return the seconds since the worker started this process."""
    started = int(_status("self")[_STARTED]) / os.sysconf("SC_CLK_TCK")
    return time.clock_gettime(time.CLOCK_BOOTTIME) - started


def descendants(leaders: Collection[int] | None = None) -> list[int]:
    """Return the job's processes, or those that stem from these session leaders.

    Parents come first: a shell that saw its program end would go on to the next line.
    """
    if leaders is not None and not leaders:
        return []
    children: dict[int, list[int]] = {}
    sessions = {}
    for pid in map(int, filter(str.isdecimal, os.listdir("/proc"))):
        if status := _status(pid):
            children.setdefault(int(status[_PARENT]), []).append(pid)
            sessions[pid] = int(status[_SESSION])
    pids = children.pop(os.getpid(), [])
    if leaders is not None:
        pids = [pid for pid in pids if pid in leaders or sessions[pid] in leaders]
    for pid in pids:
        pids.extend(children.pop(pid, ()))
    return pids


def send_signal(pids: Iterable[int], number: int) -> bool:
    """Signal processes, or groups by negative IDs; return whether any was there."""
    has_reached = False
    for pid in pids:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)
            has_reached = True
    return has_reached


def terminate(pids: Collection[int]) -> None:
    """Send SIGCONT and SIGTERM to processes, as Slurm does."""
    send_signal(pids, signal.SIGCONT)
    send_signal(pids, signal.SIGTERM)


def kill_all(leaders: Collection[int] | None = None) -> None:
    """Kill what `descendants` finds, and whatever those start meanwhile."""
    killed: set[int] = set()
    while pids := [pid for pid in descendants(leaders) if pid not in killed]:
        send_signal(pids, signal.SIGKILL)
        killed.update(pids)


def is_srun(pid: int) -> bool:
    """Return whether a process is `srun`."""
    with contextlib.suppress(OSError), open(f"/proc/{pid}/comm", "rb") as file:
        return file.read() == b"srun\n"
    return False

"""Notices input that was meant for the command of `run` or `exec`, without reading any of it."""

import os
import stat
import sys
from pathlib import Path
lazy import fcntl
lazy import termios

lazy from zlayer_native.system.machine.process_stat import parent_pid
lazy from zlayer_native.system.windows.console import waiting_input

_SHELLS = frozenset({"sh", "ash", "bash", "dash", "ksh", "zsh"})


def has_unused_input() -> bool:
    """Whether data is waiting on standard input, as after `|` or `<`.

    A terminal does not count, nor does the empty input of cron, ssh and CI. Neither does a file
    that a `while read` loop has begun to read, or the rest of the calling shell's script.
    """
    try:
        status = os.fstat(0)
        if stat.S_ISREG(status.st_mode):
            is_waiting = status.st_size > 0 and os.lseek(0, 0, os.SEEK_CUR) == 0
        elif stat.S_ISFIFO(status.st_mode) or stat.S_ISSOCK(status.st_mode):
            is_waiting = _waiting_bytes() > 0
        else:
            return False
    except OSError:
        return False
    return is_waiting and not (sys.platform == "linux" and _is_script(status))


def _waiting_bytes() -> int:
    if sys.platform == "win32":
        return waiting_input()
    return int.from_bytes(fcntl.ioctl(0, termios.FIONREAD, bytes(4)), sys.byteorder)


def _is_script(input_status: os.stat_result) -> bool:
    """Whether the input is inherited from a shell that reads commands from it: `ssh HOST sh <x`."""
    pid = os.getppid()
    try:
        while os.path.samestat(input_status, Path(f"/proc/{pid}/fd/0").stat()):
            words = _words(pid)
            if _reads_commands(words) and words != _words(parent_pid(pid)):  # Not a subshell.
                return True
            pid = parent_pid(pid)
    except OSError, ValueError, IndexError:
        pass
    return False


def _reads_commands(words: list[str]) -> bool:
    program, *arguments = words
    has_no_script = "-s" in arguments or all(word.startswith("-") for word in arguments)
    return Path(program).name.lstrip("-") in _SHELLS and has_no_script


def _words(pid: int) -> list[str]:
    return os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")[:-1]

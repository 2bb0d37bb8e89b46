"""Daemons on a system that refuses `pidfd_open`, as Linux before 5.3 and some sandboxes do."""

import errno
import os
import signal
from contextlib import closing
from pathlib import Path

import pytest

from tests.boundary.live_server import live_server
from tests.boundary.worker_daemon import Daemon
from zlayer_native._bridge import syscalls
from zlayer_native.replicas.kernel import why_no_pidfd
from zlayer_native.replicas.settings import ServiceSettings, runnable

#: Runs Python with the other arguments, under a seccomp filter that fails the call with an errno.
REFUSING = """
import ctypes, os, sys
class Instruction(ctypes.Structure):
    _fields_ = [("code", ctypes.c_uint16), ("then", ctypes.c_uint8), ("otherwise", ctypes.c_uint8),
                ("value", ctypes.c_uint32)]
class Filter(ctypes.Structure):
    _fields_ = [("length", ctypes.c_ushort), ("instructions", ctypes.POINTER(Instruction))]
LOAD, IF_EQUAL, RETURN, ERRNO, ALLOW, PIDFD_OPEN = 0x20, 0x15, 0x06, 0x50000, 0x7FFF0000, 434
NO_NEW_PRIVS, SET_SECCOMP, MODE_FILTER = 38, 22, 2
instructions = (Instruction * 4)(
    (LOAD, 0, 0, 0), (IF_EQUAL, 0, 1, PIDFD_OPEN), (RETURN, 0, 0, ERRNO | int(sys.argv[1])),
    (RETURN, 0, 0, ALLOW),
)
prctl, program = ctypes.CDLL(None).prctl, Filter(4, instructions)
prctl.argtypes = [ctypes.c_int, *[ctypes.c_ulong] * 4]
assert prctl(NO_NEW_PRIVS, 1, 0, 0, 0) == 0
assert prctl(SET_SECCOMP, MODE_FILTER, ctypes.addressof(program), 0, 0) == 0
os.execv(sys.executable, [sys.executable, *sys.argv[2:]])
"""


@pytest.mark.parametrize("number", [errno.ENOSYS, errno.EPERM], ids=errno.errorcode.get)
def test_a_worker_joins_and_says_what_replicas_need(tmp_path: Path, number: int):
    with live_server(tmp_path / "server") as server:
        python = ["-c", REFUSING, str(number)]
        with closing(Daemon(tmp_path, server.address, server.token(), python=python)) as daemon:
            daemon.ready()
            daemon.process.send_signal(signal.SIGTERM)
            code, output = daemon.end()
    assert code == 0, output
    assert output.count("can't run replicas") == 1
    for words in ("pidfd_open", os.strerror(number), "Linux 5.3", "seccomp"):
        assert words in output


def test_only_replicas_that_are_processes_need_the_call(monkeypatch: pytest.MonkeyPatch):
    processes = ServiceSettings(ports=(1, 2), stop_secs=0)
    attached = ServiceSettings(ports=(1, 2), stop_secs=0, handlers={"a": lambda _: None})
    assert runnable(processes) is processes

    def refuse(_: int) -> int:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))

    monkeypatch.setattr(syscalls, "pidfd_open", refuse)
    assert runnable(processes) is None
    assert runnable(attached) is attached


def test_a_python_without_the_function_asks_the_kernel(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    assert why_no_pidfd() == ""

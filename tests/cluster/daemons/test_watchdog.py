"""A daemon pings systemd's watchdog only while its event loop and its core respond."""

import contextlib
import ctypes
import os
import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness import Process, cluster, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300), pytest.mark.timing]

#: Seconds that systemd allows here between two signs.
_ALLOWED = 1.5
#: From linux/ptrace.h.
_PTRACE_SEIZE, _PTRACE_INTERRUPT, _PTRACE_DETACH = 0x4206, 0x4207, 17
#: `waitpid` for threads, from linux/wait.h.
_WALL = 0x40000000


class Manager:
    """The socket that a service manager listens on."""

    def __init__(self, path: Path) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))

    def hears(self, line: bytes, *, within: float = 60.0) -> bool:
        """Whether a message with this line comes in time; those before it are dropped."""
        self._socket.settimeout(within)
        with contextlib.suppress(TimeoutError):
            while line not in self._socket.recv(4096).splitlines():
                pass
            return True
        return False

    def falls_silent(self, *, secs: float) -> bool:
        """Whether no sign of life comes for so long. One may have been on its way already."""
        self._forget()
        return not all(self.hears(b"WATCHDOG=1", within=secs) for _ in range(2))

    def _forget(self) -> None:
        """Drop what has come."""
        self._socket.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            while True:
                self._socket.recv(4096)

    def close(self) -> None:
        self._socket.close()


@pytest.fixture
def manager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Manager]:
    path = tmp_path / "notify"
    monkeypatch.setenv("NOTIFY_SOCKET", str(path))
    monkeypatch.setenv("WATCHDOG_USEC", str(int(_ALLOWED * 1_000_000)))
    monkeypatch.delenv("WATCHDOG_PID", raising=False)
    found = Manager(path)
    yield found
    found.close()


@contextlib.contextmanager
def held(process: Process, name: str) -> Iterator[None]:
    """Hold one thread of a child; the others run on."""
    tasks = Path(f"/proc/{process.pid}/task")
    (thread,) = [int(path.name) for path in tasks.iterdir() if (path / "comm").read_text() == name]
    ptrace = ctypes.CDLL(None, use_errno=True).ptrace
    ptrace.argtypes = [ctypes.c_long] * 4
    if ptrace(_PTRACE_SEIZE, thread, 0, 0) != 0:
        pytest.skip(f"threads can't be held here: {os.strerror(ctypes.get_errno())}")
    assert ptrace(_PTRACE_INTERRUPT, thread, 0, 0) == 0
    os.waitpid(thread, _WALL)
    try:
        yield
    finally:
        ptrace(_PTRACE_DETACH, thread, 0, 0)


@pytest.mark.parametrize(
    ("role", "thread"), [("server", "zlayer-control\n"), ("worker", "zlayer-session\n")]
)
def test_watchdog_pings_stop_while_the_core_hangs(
    tmp_path: Path, manager: Manager, monkeypatch: pytest.MonkeyPatch, role: str, thread: str
) -> None:
    with cluster(tmp_path) as running:
        process = running.server
        if role == "worker":
            # Only the worker is to send signs.
            assert process is not None
            assert process.terminate() == 0
            with monkeypatch.context() as without:
                without.delenv("WATCHDOG_USEC")
                running.start_server()
            process = running.start_worker("a", running.token())
            running.wait_states({"a": "Ready"}, within=60)
        assert process is not None
        assert manager.hears(b"WATCHDOG=1")
        with held(process, thread):
            assert manager.falls_silent(secs=2 * _ALLOWED)
        assert manager.hears(b"WATCHDOG=1")
        process.signal(signal.SIGSTOP)  # The event loop, with all else.
        assert manager.falls_silent(secs=_ALLOWED)
        process.signal(signal.SIGCONT)
        eventually(lambda: manager.hears(b"WATCHDOG=1"), within=60, what="it goes on")

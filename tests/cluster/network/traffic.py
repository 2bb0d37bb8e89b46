"""Requests, attempts to connect and captures, each in the namespace of the calling thread."""

import collections
import contextlib
import http.client
import selectors
import socket
import threading
import time
from collections.abc import Collection, Iterator

from tests.harness import eventually
from tests.patience import PATIENCE

Target = tuple[str, int]
PER_SECOND = 100
_VISITORS = 10
#: The kernel answers by itself, so an attempt that is still open after this time was dropped.
_SILENCE_SECS = 0.3
_ALL_PROTOCOLS = 3
_SO_RCVBUFFORCE = 33


def fetch(host: str, port: int, path: str = "/", timeout: float = 5, **headers: str) -> str:
    """The body of a good answer on a new connection, or else what went wrong."""
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout)) as connection:
        try:
            connection.request("GET", path, headers=headers)
            answer = connection.getresponse()
            body = answer.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return repr(error)
    return body if answer.status == 200 else f"status {answer.status}"


def wait_answer(expected: str, host: str, port: int, **headers: str) -> None:
    eventually(
        lambda: fetch(host, port, **headers) == expected,
        within=PATIENCE,
        what=lambda: f"{host}:{port} answers {expected!r}, not {fetch(host, port, **headers)!r}",
    )


def reachable(targets: Collection[Target], expected: set[Target]) -> set[Target]:
    """Tries all targets at once; returns those that accept. The expected ones get more time."""
    found, awaited = set(), set(expected)
    with contextlib.ExitStack() as sockets, selectors.DefaultSelector() as selector:
        for target in targets:
            attempt = sockets.enter_context(socket.socket())
            attempt.setblocking(False)
            attempt.connect_ex(target)
            selector.register(attempt, selectors.EVENT_WRITE, target)
        while selector.get_map() and (
            ended := selector.select(PATIENCE / 4 if awaited else _SILENCE_SECS)
        ):
            for key, _ in ended:
                selector.unregister(key.fileobj)
                awaited.discard(key.data)
                with contextlib.suppress(OSError):
                    key.fileobj.getpeername()
                    found.add(key.data)
    return found


class Visitors(contextlib.AbstractContextManager["Visitors"]):
    """Sends 100 requests a second, each on a new connection. None is repeated."""

    def __init__(self, host: str, port: int) -> None:
        self._answers: list[str] = []
        self._ended, self._began = threading.Event(), time.monotonic()
        self._threads = [
            threading.Thread(target=self._visit, args=(host, port, number))
            for number in range(_VISITORS)
        ]
        for thread in self._threads:
            thread.start()

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join()
        print(f"in {time.monotonic() - self._began:.1f} s: {self.counts()}")

    def _visit(self, host: str, port: int, number: int) -> None:
        while not self._ended.wait(self._began + number / PER_SECOND - time.monotonic()):
            self._answers.append(fetch(host, port))
            number += _VISITORS

    def go_on(self, seconds: float) -> None:
        """Waits for as many further answers as are due in this time."""
        wanted = len(self._answers) + seconds * PER_SECOND
        eventually(lambda: len(self._answers) >= wanted, within=PATIENCE, what="further answers")

    def counts(self) -> collections.Counter[str]:
        return collections.Counter(self._answers)


@contextlib.contextmanager
def captured() -> Iterator[list[bytes]]:
    """After the block, the list has the frames that passed the host's cable, in both directions."""
    frames: list[bytes] = []
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as tap:
        tap.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 32 << 20)
        tap.bind(("eth0", _ALL_PROTOCOLS))
        yield frames
        with contextlib.suppress(BlockingIOError):
            while True:
                frames.append(tap.recv(1 << 17, socket.MSG_DONTWAIT))

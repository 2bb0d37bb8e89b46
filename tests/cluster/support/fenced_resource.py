"""A resource that many replicas act on, and that refuses all but the highest fence it has seen."""

import contextlib
import socket
import sys
import tempfile
import threading
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Self

#: Acts fifty times a second, and says when, by the clock that all processes share.
_ACTOR = """
import os, socket, sys, time
who = " ".join(os.environ[name] for name in ("ZLAYER_SERVICE", "ZLAYER_FENCE", "ZLAYER_NODE_ID"))
to = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
to.connect(sys.argv[1])
while True:
    to.send(f"{who} {time.clock_gettime(time.CLOCK_BOOTTIME)}".encode())
    time.sleep(0.02)
"""


@dataclass
class Owner:
    """What the resource has heard of one replica; times are `CLOCK_BOOTTIME`, seconds."""

    fence: int
    node_id: int
    first: float
    last: float


class Resource:
    """Takes acts on a Unix socket, which replicas reach from every network namespace."""

    def __init__(self) -> None:
        # Not the test's folder: the path of a socket must be short.
        self._folder = tempfile.TemporaryDirectory(prefix="zlayer-")
        path = Path(self._folder.name, "acts")
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))
        self._socket.settimeout(0.1)
        self._is_open = True
        self._thread = threading.Thread(target=self._take)
        #: By service and fence.
        self._owners: dict[str, dict[int, Owner]] = {}
        #: Acts that were refused, by service: a newer replica had acted before.
        self.refused: Counter[str] = Counter()
        #: What a replica runs to act.
        self.exec = [sys.executable, "-ISc", _ACTOR, str(path)]

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self._is_open = False
        self._thread.join()
        self._socket.close()
        self._folder.cleanup()

    def owner(self, service: str) -> Owner | None:
        """The replica that may act: the highest fence that was seen."""
        owners = self._owners.get(service)
        return owners[max(owners)] if owners else None

    def seen(self, service: str, fence: int) -> Owner:
        return self._owners[service][fence]

    def _take(self) -> None:
        while self._is_open:
            with contextlib.suppress(TimeoutError):
                service, *numbers, at = self._socket.recv(256).decode().split()
                self._note(service, *map(int, numbers), at=float(at))

    def _note(self, service: str, fence: int, node_id: int, *, at: float) -> None:
        owners = self._owners.setdefault(service, {})
        if fence < max(owners, default=0):
            self.refused[service] += 1
        owner = owners.get(fence)
        if owner is None:
            # In a new dictionary: other threads read the old one.
            self._owners[service] = {**owners, fence: Owner(fence, node_id, at, at)}
        else:
            owner.last = at

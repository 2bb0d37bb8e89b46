"""A name with two addresses, of which the first one is of no use."""

import contextlib
import os
import socket
from collections.abc import Iterator
from typing import Any

import pytest

NAME, GOOD = "servers.invalid", "127.0.0.1"
#: This process's own: at an address that other tests dial from, any port may be taken.
BAD = f"127.254.{os.getpid() // 250 % 256}.{os.getpid() % 250 + 1}"


def resolve_name(monkeypatch: pytest.MonkeyPatch) -> None:
    """Have `NAME` stand for `BAD`, then `GOOD`."""
    real = socket.getaddrinfo

    def getaddrinfo(host: str, *args: Any, **options: Any) -> list[Any]:
        hosts = (BAD, GOOD) if host == NAME else (host,)
        return [entry for each in hosts for entry in real(each, *args, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


@contextlib.contextmanager
def bad_address(port: int, fault: str) -> Iterator[None]:
    with socket.socket() as listener, socket.socket() as waiting:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if fault != "refuses":
            listener.bind((BAD, port))
            listener.listen(0 if fault == "drops" else 8)
            waiting.connect((BAD, port))  # Fills a backlog of 0: Linux drops further SYNs.
        yield

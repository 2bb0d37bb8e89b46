"""Notifications to systemd for a daemon of `Type=notify`; nothing without NOTIFY_SOCKET.

The protocol is one datagram of `KEY=VALUE` lines to the socket that NOTIFY_SOCKET names
(sd_notify(3)).
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable


def ready(status: str = "") -> None:
    """Report that the daemon is ready."""
    _send(READY="1", STATUS=status)


def stopping() -> None:
    """Report that the daemon is stopping."""
    _send(STOPPING="1")


def status(text: str) -> None:
    """Report one line for `systemctl status`."""
    _send(STATUS=text)


def still_starting(seconds: float) -> None:
    """Ask for `seconds` more to start, from now."""
    _send(EXTEND_TIMEOUT_USEC=str(int(seconds * 1_000_000)))


def still_stopping(seconds: float) -> None:
    """Ask for at least `seconds` more to stop, from now."""
    _send(EXTEND_TIMEOUT_USEC=str(int(seconds * 1_000_000)))


def watchdog_secs() -> float | None:
    """Return the seconds within which systemd awaits a sign of life; None where it awaits none."""
    value, pid = os.environ.get("WATCHDOG_USEC", ""), os.environ.get("WATCHDOG_PID", "")
    is_ours = pid in ("", str(os.getpid()))
    if not (is_ours and value.isascii() and value.isdigit() and int(value) > 0):
        return None
    return int(value) / 1_000_000


async def feed_watchdog(
    core_answers: Callable[[], Awaitable[None]],
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
) -> None:
    """Give systemd its signs of life, three in the time that it allows; for ever.

    There is none while the event loop is blocked, or the core does not answer.

    Args:
        core_answers: asks the core for a sign of life, and waits for it.
        sleep: waits between two signs, for tests.
    """
    allowed = watchdog_secs()
    if allowed is None:
        return
    while True:
        await core_answers()
        _send(WATCHDOG="1")
        await sleep(allowed / 3)


def _send(**fields: str) -> None:
    path = os.environ.get("NOTIFY_SOCKET", "")
    if not path.startswith(("/", "@")):
        return
    # An `@` stands for the zero byte that an abstract socket's name begins with.
    address = "\0" + path[1:] if path.startswith("@") else path
    lines = [f"{key}={' '.join(value.split())}" for key, value in fields.items() if value]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as sender:
        sender.setblocking(False)  # A service manager that does not read must not hold us up.
        try:
            sender.sendto("\n".join(lines).encode(), address)
        except OSError:
            return

"""Notifications to systemd for a `Type=notify` daemon; no-ops without NOTIFY_SOCKET.

The protocol is one datagram of `KEY=VALUE` lines to the socket that NOTIFY_SOCKET names
(sd_notify(3)).
"""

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
    """Extend the start timeout to `seconds` from now."""
    _send(EXTEND_TIMEOUT_USEC=str(int(seconds * 1_000_000)))


def still_stopping(seconds: float) -> None:
    """Extend the stop timeout to at least `seconds` from now."""
    _send(EXTEND_TIMEOUT_USEC=str(int(seconds * 1_000_000)))


def watchdog_secs() -> float | None:
    """Return systemd's watchdog timeout in seconds, or None if the watchdog is off."""
    value, pid = os.environ.get("WATCHDOG_USEC", ""), os.environ.get("WATCHDOG_PID", "")
    is_ours = pid in ("", str(os.getpid()))
    if not (is_ours and value.isascii() and value.isdigit() and int(value) > 0):
        return None
    return int(value) / 1_000_000


async def feed_watchdog(
    core_answers: Callable[[], Awaitable[None]],
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
) -> None:
    """Ping systemd's watchdog three times per timeout, until cancelled.

    No ping is sent while the event loop is blocked or the core is unresponsive.

    Args:
        core_answers: returns once the core has responded to a liveness check.
        sleep: waits between pings; replaced in tests.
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
    # `@` represents the leading zero byte of an abstract socket's name.
    address = "\0" + path[1:] if path.startswith("@") else path
    lines = [f"{key}={' '.join(value.split())}" for key, value in fields.items() if value]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as sender:
        sender.setblocking(False)  # A service manager that does not read must not hold us up.
        try:
            sender.sendto("\n".join(lines).encode(), address)
        except OSError:
            return

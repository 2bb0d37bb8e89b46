"""Login sessions that end after a time without requests, on a `LeaseTable`.

A request renews its session in constant time, and a sweep visits only the sessions that are due.
"""

import secrets
import threading
import time
from collections.abc import Callable
from datetime import timedelta

import zlayer_native as zl


def monotonic_ms() -> int:
    """Return the time of a clock that never goes backwards."""
    return time.monotonic_ns() // 1_000_000


class Sessions:
    """The sessions of a web application. Threads can share it."""

    def __init__(self, idle: timedelta, now_ms: Callable[[], int] = monotonic_ms) -> None:
        self._idle = idle
        self._now_ms = now_ms
        self._lock = threading.Lock()
        self._leases = zl.LeaseTable()
        # A handle can be guessed, so the browser gets a random token instead.
        self._by_token: dict[str, tuple[int, str]] = {}
        self._tokens: dict[int, str] = {}

    def log_in(self, user: str) -> str:
        """Start a session, and return its token."""
        token = secrets.token_urlsafe()
        with self._lock:
            self._sweep()
            handle = self._leases.grant(now_ms=self._now_ms(), window_ms=self._idle)
            self._by_token[token] = (handle, user)
            self._tokens[handle] = token
        return token

    def user(self, token: str) -> str | None:
        """Extend a session and return its user; None if the session has ended."""
        with self._lock:
            self._sweep()  # An overdue lease could still be renewed.
            if token not in self._by_token:
                return None
            handle, user = self._by_token[token]
            self._leases.renew(handle, now_ms=self._now_ms(), window_ms=self._idle)
            return user

    def _sweep(self) -> None:
        while expired := self._leases.expire(now_ms=self._now_ms()):
            for lease in expired:
                del self._by_token[self._tokens.pop(lease.handle)]


if __name__ == "__main__":
    clock = zl.ManualClock()
    sessions = Sessions(timedelta(minutes=30), clock.now_ms)
    ada = sessions.log_in("ada")
    for minutes in (20, 20, 31):
        clock.advance(timedelta(minutes=minutes))
        print(f"{minutes} minutes later: {sessions.user(ada)}")

"""A lock that a command acquires over the HTTP API, and renews in the background."""

import contextlib
import secrets
import threading
import time
from typing import NamedTuple

from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
lazy from zlayer_native.client.generated.documents import WantedLock
lazy from zlayer_native.library.locks.acquisitions import owner

#: The lock is renewed after this share of its TTL.
_RENEW_SHARE = 1 / 3
#: Without a renewal, the holder considers the lock lost after this share of the TTL, and stops.
_LOST_SHARE = 0.6
#: The command is killed after this share of the TTL; the rest allows for clock drift.
_END_SHARE = 0.9
#: One request waits in the queue for this share of the TTL, but at most this many seconds.
_WAIT_SHARE, _WAIT_MAX = 1 / 6, 5.0
#: A renewal fails over after this share of the TTL, so that two servers can be tried in time.
_ANSWER_SHARE = 0.1
#: Seconds between two tries while no server answers.
_RETRY_SECS = 0.2
_NOT_RENEWED = "it was not renewed in time: this process was suspended, or no server answered"


class LockTaken(Exception):
    """Another process held the lock until the wait ended."""


class Lease(NamedTuple):
    """How long a lock is safe without another renewal, in milliseconds of `CLOCK_BOOTTIME`."""

    #: When the lock counts as lost, and the command must stop.
    stop_at: int
    #: When the command must be killed, because another process may get the lock soon.
    kill_at: int


def _now() -> float:
    """Return seconds from a clock that keeps running during a suspend, as the cluster's does."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class HeldLock:
    """A held lock. A separate thread renews it, because requests may block."""

    def __init__(self, api: Api, name: str, fence: int, ttl: float, sent: float) -> None:
        self.name = name
        self.fence = fence
        #: The reason to report if the lock is lost.
        self.why = _NOT_RENEWED
        self._api = api
        self._ttl = ttl
        self._renewed = sent
        self._is_gone = False
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._renew, name="zlayer-lock", daemon=True)
        self._thread.start()

    def _renew(self) -> None:
        api = self._api.repeatable(patience=self._ttl * _ANSWER_SHARE)
        pause = self._until_renewal()
        while not self._ended.wait(pause):
            sent = _now()
            try:
                response = api.locks_renew(self.name, {"fence": self.fence})
            except ApiError as error:
                self.why = str(error)
                pause = _RETRY_SECS
                continue
            if response["claim"] != "held":
                if _now() < self._renewed + self._ttl:
                    self.why = "the cluster released it"
                self._is_gone = True
                return
            self._renewed, self.why = sent, _NOT_RENEWED
            pause = self._until_renewal()

    def _until_renewal(self) -> float:
        return max(0.0, self._renewed + self._ttl * _RENEW_SHARE - _now())

    def lease(self) -> Lease:
        """Return the current deadlines of the lock."""
        if self._is_gone:
            return Lease(0, 0)
        renewed = self._renewed
        return Lease(
            stop_at=int((renewed + self._ttl * _LOST_SHARE) * 1000),
            kill_at=int((renewed + self._ttl * _END_SHARE) * 1000),
        )

    def release(self) -> None:
        """Release the lock. If no server responds, it expires after its TTL."""
        self._ended.set()
        self._thread.join()
        with contextlib.suppress(ApiError):
            _leave(self._api, self.name, self.fence)


def _leave(api: Api, name: str, fence: int) -> None:
    """Release a lock, or leave its queue."""
    api.locks_release(name, fence=fence)


def acquire(api: Api, name: str, ttl: int, wait: float | None) -> HeldLock:
    """Acquire a lock; wait `wait` seconds at most, None for ever.

    Raises:
        LockTaken: another process held it all the time.
        ApiError: the cluster refuses it, or no server answers.
    """
    body: WantedLock = {
        "holder": secrets.token_hex(16),
        "owner": owner(),
        "ttl_ms": ttl * 1000,
        "queue": wait != 0,
    }
    end = None if wait is None else time.monotonic() + wait
    sent = _now()
    try:
        response = api.locks_acquire(name, body)
    except ApiError as error:
        if error.code == "lock_held":
            raise LockTaken(str(error)) from None
        raise
    except BaseException:
        # Interrupted before the response arrived. Repeating the request returns the same fence.
        with contextlib.suppress(ApiError):
            _leave(api, name, api.locks_acquire(name, body)["fence"])
        raise
    fence = response["fence"]
    try:
        while response["claim"] == "waiting":
            remaining = _WAIT_MAX if end is None else end - time.monotonic()
            if remaining <= 0:
                raise LockTaken(f"timed out waiting for lock {name}")
            wait_ms = round(min(ttl * _WAIT_SHARE, _WAIT_MAX, remaining) * 1000)
            attempted_at = _now()
            try:
                response = api.repeatable().locks_renew(name, {"fence": fence, "wait_ms": wait_ms})
                sent = attempted_at
            except ApiError as error:
                if not is_transient(error):
                    raise
                time.sleep(_RETRY_SECS)
    except BaseException:
        # Leave the queue on a signal too: otherwise the lock would be granted and block the others.
        with contextlib.suppress(ApiError):
            _leave(api, name, fence)
        raise
    if response["claim"] == "gone":  # No server answered for longer than the TTL.
        left = None if end is None else max(0.0, end - time.monotonic())
        return acquire(api, name, ttl, left)
    return HeldLock(api, name, fence, ttl, sent)

"""Schedule of certificate renewals, and of retries when they fail.

A certificate is renewed at half its lifetime, give or take a tenth, so that a fleet that started
together does not renew together. The other half is left for retries. The session stays connected
meanwhile.

Waits use a monotonic clock that includes suspended time. The wall clock only determines the age of
an identity loaded from disk, and can make a renewal due early, though not before a minimum pause.
So a temporarily wrong clock can neither postpone a renewal forever nor cause a renewal loop.
"""

import asyncio
import math
import random
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime

from zlayer_native.errors import EnrollmentError, WorkerRemoved, ZLayerError
from zlayer_native.identity.store import Identity
from zlayer_native.identity.validity import BACKDATE
from zlayer_native.system.backoff import backoff
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import start

#: Longest single sleep in seconds, so that a resume or a corrected clock is noticed soon.
_SLEEP_SECS_MAX = 60.0
#: An overdue renewal is delayed at random by up to this many seconds, or this share of the
#: remaining lifetime if that is less.
_LATE_SPREAD_SECS, _LATE_SHARE = 15.0, 0.05
#: Minimum pause before the next renewal, as a share of the remaining lifetime. It prevents a loop
#: if a certificate is past half its lifetime on arrival.
_PAUSE_SHARE = 0.25
#: Back-off after failures: the first and the longest pause as shares of the lifetime, then the
#: bounds of each in seconds. For a one-day certificate they are a minute and an hour.
_BACKOFF_SHARE, _BACKOFF_SHARE_MAX = 1 / 1440, 1 / 24
_BACKOFF_SECS = (1.0, 60.0)
_BACKOFF_SECS_MAX = (5.0, 3600.0)

_log = get_logger("zlayer_native.worker.renewal")


def _monotonic() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


@dataclass(frozen=True, kw_only=True)
class Timing:
    """Clocks and randomness, replaceable in tests.

    Attributes:
        now: returns the wall clock in UTC.
        monotonic: returns seconds, including time in which the machine was suspended.
        sleep: sleeps for the given seconds.
        draw: returns a random number within 0..1.
    """

    now: Callable[[], datetime] = field(default=lambda: datetime.now(UTC))
    monotonic: Callable[[], float] = _monotonic
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    draw: Callable[[], float] = random.random


class CertificateRenewer:
    """Keeps one identity renewed.

    Args:
        renew: replaces the identity in the store; returns the new one.
        use: passes the new identity to the session.
        timing: clocks and randomness.
    """

    def __init__(
        self,
        renew: Callable[[], Awaitable[Identity]],
        use: Callable[[Identity], None],
        timing: Timing | None = None,
    ) -> None:
        self._renew = renew
        self._use = use
        self._timing = timing or Timing()
        #: Monotonic time of a renewal requested with `hurry`, in seconds.
        self._requested_at_s = math.inf
        self._requested = asyncio.Event()

    def hurry(self, within_s: float) -> None:
        """Renew at a random time within `within_s` seconds, unless a renewal is due earlier."""
        at_s = self._timing.monotonic() + within_s * self._timing.draw()
        self._requested_at_s = min(self._requested_at_s, at_s)
        self._requested.set()

    async def run(self, identity: Identity) -> None:
        """Renew for ever, beginning with `identity`.

        Raises:
            WorkerRemoved: the cluster has removed this node.
            EnrollmentError: the certificate has expired and no retry can renew it.
        """
        plan = self._first_plan(identity)
        delays = _retry_delays(identity)
        while True:
            await self._wait_until_due(plan)
            self._requested_at_s = math.inf
            try:
                identity = await self._renew()
                self._use(identity)
            except WorkerRemoved:
                raise
            except ZLayerError as error:
                self._raise_if_final(error, identity)
                pause_s = next(delays) * (0.5 + 0.5 * self._timing.draw())
                plan = _Plan.after(self._timing.monotonic(), pause_s)
                _log.warning(
                    "the certificate could not be renewed",
                    why=str(error),
                    expires=f"{identity.not_after:%F %T} UTC",
                    again_in_s=round(pause_s, 1),
                )
            else:
                delays = _retry_delays(identity)
                plan = self._next_plan(identity)
                _log.info("the certificate is new", expires=f"{identity.not_after:%F %T} UTC")

    def _first_plan(self, identity: Identity) -> _Plan:
        """Plan the renewal of an identity loaded from disk, whose age only the wall clock knows."""
        now, start_s = self._timing.now(), self._timing.monotonic()
        renew_at = identity.renew_at(self._spread())
        if identity.not_before <= now < renew_at:
            return _Plan(renew_at, start_s, start_s + (renew_at - now).total_seconds())
        left_s = max(0.0, (identity.not_after - now).total_seconds())
        # A certificate from the future was made by a wrong clock, or this machine's is wrong.
        late_s = min(_LATE_SPREAD_SECS, left_s * _LATE_SHARE)
        return _Plan.after(start_s, late_s * self._timing.draw())

    def _next_plan(self, identity: Identity) -> _Plan:
        """Plan the renewal of a new identity: its age is known without the wall clock."""
        now, start_s = self._timing.now(), self._timing.monotonic()
        if not identity.not_before <= now < identity.not_after:
            now = identity.not_before + BACKDATE
        renew_at = identity.renew_at(self._spread())
        pause_s = (identity.not_after - now).total_seconds() * _PAUSE_SHARE
        wait_s = max(pause_s, (renew_at - now).total_seconds())
        return _Plan(renew_at, start_s + pause_s, start_s + wait_s)

    def _spread(self) -> float:
        return 2 * self._timing.draw() - 1

    def _raise_if_final(self, error: ZLayerError, identity: Identity) -> None:
        """Raise the error if the certificate has expired and a retry can't help."""
        is_final = isinstance(error, EnrollmentError) and not error.retryable
        if is_final and self._timing.now() >= identity.not_after:
            raise error

    async def _wait_until_due(self, plan: _Plan) -> None:
        while left_s := self._left_s(plan):
            self._requested.clear()
            sleeping = start(self._sleep(min(left_s, _SLEEP_SECS_MAX)))
            requested = start(self._requested.wait())
            try:
                await asyncio.wait((sleeping, requested), return_when=asyncio.FIRST_COMPLETED)
                if sleeping.done():
                    await sleeping
            finally:
                sleeping.cancel()
                requested.cancel()

    async def _sleep(self, seconds: float) -> None:
        await self._timing.sleep(seconds)

    def _left_s(self, plan: _Plan) -> float:
        monotonic_s = self._timing.monotonic()
        requested_in_s = max(0.0, self._requested_at_s - monotonic_s)
        return min(requested_in_s, plan.left_s(self._timing.now(), monotonic_s))


@dataclass(frozen=True)
class _Plan:
    """When a renewal is due.

    Attributes:
        renew_at: wall-clock time of the renewal; None ignores the wall clock.
        earliest_s: earliest monotonic time, regardless of the wall clock.
        latest_s: latest monotonic time, regardless of the wall clock.
    """

    renew_at: datetime | None
    earliest_s: float
    latest_s: float

    @classmethod
    def after(cls, start_s: float, seconds: float) -> _Plan:
        return cls(None, start_s + seconds, start_s + seconds)

    def left_s(self, now: datetime, monotonic_s: float) -> float:
        """Return the seconds until the renewal is due, unless a clock jumps; 0.0 if it is due."""
        left_s = self.latest_s - monotonic_s
        if self.renew_at is not None:
            by_wall_s = (self.renew_at - now).total_seconds()
            left_s = min(left_s, max(self.earliest_s - monotonic_s, by_wall_s))
        return max(0.0, left_s)


def _retry_delays(identity: Identity) -> Iterator[float]:
    life_s = (identity.not_after - identity.not_before).total_seconds()
    first_s = _clamp(life_s * _BACKOFF_SHARE, _BACKOFF_SECS)
    return backoff(first_s, _clamp(life_s * _BACKOFF_SHARE_MAX, _BACKOFF_SECS_MAX))


def _clamp(value: float, bounds: tuple[float, float]) -> float:
    return max(bounds[0], min(bounds[1], value))

"""Retries across several servers: round robin, jittered back-off, server hints, a deadline."""

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from zlayer_native.errors import EnrollmentError
from zlayer_native.system.backoff import backoff

#: Seconds between checks for a step of the wall clock, and the smallest step that counts.
_CLOCK_CHECK_SECS, _CLOCK_STEP_SECS = 1.0, 5.0


class WrongServer(EnrollmentError):
    """The address does not belong to a server of this cluster."""


class ClockSkew(EnrollmentError):
    """This machine's clock and the cluster's differ too much for certificates.

    No token use was spent.
    """

    def __init__(
        self, message: str, *, code: str = "FAILED_PRECONDITION", retryable: bool = True
    ) -> None:
        super().__init__(message, code=code, retryable=retryable)


class RetryAfter(EnrollmentError):
    """The server asks for a retry after `retry_after_s` seconds."""

    def __init__(self, message: str, *, code: str = "UNKNOWN", retry_after_s: float = 0.0) -> None:
        super().__init__(message, code=code, retryable=True)
        self.retry_after_s = retry_after_s


@dataclass(frozen=True, kw_only=True)
class RetryPolicy:
    """How long and how often to try. All times are in seconds.

    Attributes:
        total_secs: overall time limit; None retries forever.
        attempt_secs: limit of one attempt on one server.
        pause_secs: longest pause after the first round; doubles with each round.
        pause_secs_max: upper limit of the longest pause. Each pause is drawn evenly from 0 to it.
        sleep: sleeps for the given seconds.
        draw: returns a random number within 0..1.
        monotonic: returns a monotonic time in seconds.
        wall: returns the wall clock, Unix seconds.
    """

    total_secs: float | None = 60.0
    attempt_secs: float = 10.0
    pause_secs: float = 0.5
    pause_secs_max: float = 15.0
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    draw: Callable[[], float] = random.random
    monotonic: Callable[[], float] = time.monotonic
    wall: Callable[[], float] = time.time


#: Called with the last error of each round that will be repeated.
OnFailure = Callable[[EnrollmentError], None]


async def try_servers[Result](
    servers: Sequence[str],
    retry: RetryPolicy,
    attempt: Callable[[str], Awaitable[Result]],
    on_failure: OnFailure = lambda _: None,
) -> Result:
    """Run `attempt` on one server after another until one succeeds.

    A failure that is not retryable is raised immediately, and so is a round in which no address
    belonged to this cluster. After a round that failed because of clock skew, the next round starts
    as soon as the clock is set.

    Args:
        servers: `host:port` each, at least one. The first is picked at random, to spread the load.
        retry: how long and how often to try.
        attempt: called with each address; raises `EnrollmentError` on failure.
        on_failure: called with the last error of each round that is repeated.

    Raises:
        EnrollmentError: the error of the last attempt.
    """
    start_s = retry.monotonic()
    first = int(retry.draw() * len(servers)) % len(servers)
    rotated = [*servers[first:], *servers[:first]]
    longest_pauses_s = backoff(retry.pause_secs, retry.pause_secs_max)
    while True:
        pause_min_s = 0.0
        are_all_wrong_servers = True
        is_clock_wrong = False
        for server in rotated:
            try:
                async with asyncio.timeout(retry.attempt_secs):
                    return await attempt(server)
            except TimeoutError:
                text = f"{server}: no answer within {retry.attempt_secs:g} s"
                error = EnrollmentError(text, code="DEADLINE_EXCEEDED", retryable=True)
            except EnrollmentError as failure:
                error = failure
            is_wrong_server = isinstance(error, WrongServer)
            if not error.retryable and not is_wrong_server:
                raise error
            are_all_wrong_servers = are_all_wrong_servers and is_wrong_server
            is_clock_wrong = is_clock_wrong or isinstance(error, ClockSkew)
            pause_min_s = max(pause_min_s, getattr(error, "retry_after_s", 0.0))
        if are_all_wrong_servers:
            raise error
        pause_s = pause_min_s + retry.draw() * next(longest_pauses_s)
        elapsed_s = retry.monotonic() - start_s
        if retry.total_secs is not None and elapsed_s + pause_s > retry.total_secs:
            raise error
        on_failure(error)
        if is_clock_wrong:
            await _sleep_unless_clock_is_set(retry, pause_s)
        else:
            await retry.sleep(pause_s)


async def _sleep_unless_clock_is_set(retry: RetryPolicy, seconds: float) -> None:
    """Sleep, but return soon after the wall clock was set."""
    end_s = retry.monotonic() + seconds
    offset_s = retry.wall() - retry.monotonic()
    while (left_s := end_s - retry.monotonic()) > 0:
        await retry.sleep(min(left_s, _CLOCK_CHECK_SECS))
        if abs(retry.wall() - retry.monotonic() - offset_s) > _CLOCK_STEP_SECS:
            return

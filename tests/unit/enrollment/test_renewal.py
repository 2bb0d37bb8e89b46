"""The schedule of renewals and of their retries."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from tests.unit.node.worker.fakes import START, Clock, Issuer
from zlayer_native.enrollment.renewal import CertificateRenewer
from zlayer_native.errors import EnrollmentError, IdentityError, WorkerRemoved, ZLayerError
from zlayer_native.identity.store import Identity
from zlayer_native.identity.validity import BACKDATE

DAY = timedelta(days=1)
AWAY = EnrollmentError("nobody there", code="UNAVAILABLE", retryable=True)
TOO_OLD = EnrollmentError("expired too long ago", code="FAILED_PRECONDITION")


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Identity:
    return Issuer(tmp_path_factory.mktemp("renewal")).identity()


def lasting(real: Identity, start: datetime, life: timedelta) -> Identity:
    return replace(real, not_before=start, not_after=start + life)


class RenewerRun:
    """Run a `CertificateRenewer` under a fake clock: keep the time of each try, answer in turn."""

    def __init__(
        self,
        real: Identity,
        clock: Clock,
        *answers: timedelta | ZLayerError,
        backdate: timedelta = timedelta(),
    ) -> None:
        self.clock = clock
        self.tries: list[timedelta] = []
        self.used: list[Identity] = []
        self.on_try: dict[int, Callable[[], None]] = {}
        self._real = real
        self._backdate = backdate
        self._answers = list(answers)
        self._renewals = CertificateRenewer(self._renew, self.used.append, clock.timing)

    async def _renew(self) -> Identity:
        self.tries.append(self.clock.at - START)
        self.on_try.get(len(self.tries), lambda: None)()
        if not self._answers:
            raise asyncio.CancelledError  # The test has seen enough.
        answer = self._answers.pop(0)
        if isinstance(answer, ZLayerError):
            raise answer
        fresh = lasting(self._real, self.clock.at, answer)
        return replace(fresh, not_before=fresh.not_before - self._backdate)

    async def run(self, life: timedelta, age: timedelta = timedelta()) -> None:
        identity = lasting(self._real, START - age, life)
        try:
            await self._renewals.run(identity)
        except asyncio.CancelledError:
            return


@pytest.mark.parametrize(
    ("draw", "share"), [(0.0, 0.4), (0.5, 0.5), (1.0, 0.6)], ids=["early", "middle", "late"]
)
async def test_a_certificate_is_renewed_at_half_life_with_ten_percent_jitter(
    real: Identity, draw: float, share: float
):
    run = RenewerRun(real, Clock(draw=draw), DAY)
    await run.run(DAY)
    assert run.tries == [DAY * share, 2 * DAY * share]
    assert [identity.not_before for identity in run.used] == [START + DAY * share]


async def test_a_machine_that_slept_notices_within_a_minute(real: Identity):
    run = RenewerRun(real, Clock())
    await run.run(DAY)
    assert max(run.clock.naps) <= 60


async def test_an_overdue_certificate_is_renewed_after_a_short_random_delay(real: Identity):
    tries = []
    for draw in (0.0, 1.0):
        run = RenewerRun(real, Clock(draw=draw))
        await run.run(DAY, age=DAY * 0.7)
        tries += run.tries
    assert tries == [timedelta(), timedelta(seconds=15)]


async def test_an_expired_certificate_is_renewed_immediately(real: Identity):
    run = RenewerRun(real, Clock(draw=1.0))
    await run.run(DAY, age=2 * DAY)
    assert run.tries == [timedelta()]


async def test_a_certificate_issued_past_its_half_life_is_not_renewed_in_a_loop(real: Identity):
    # Certificates are dated back five minutes, so a very short one is always past its half.
    life = timedelta(seconds=20)
    run = RenewerRun(real, Clock(), life, life, backdate=timedelta(minutes=5))
    await run.run(life, age=timedelta(seconds=15))
    gaps = [b - a for a, b in zip(run.tries, run.tries[1:], strict=False)]
    assert gaps == [timedelta(seconds=5)] * 2


async def test_retries_back_off_and_a_success_resets_the_delay(real: Identity):
    failures: list[timedelta | ZLayerError] = [AWAY] * 12
    run = RenewerRun(real, Clock(draw=0.5), *failures, DAY, AWAY)
    await run.run(DAY)
    gaps = [b - a for a, b in zip(run.tries, run.tries[1:], strict=False)]
    seconds = [gap.total_seconds() for gap in gaps]
    assert seconds[:4] == [45, 90, 180, 360]  # Three quarters of 1, 2, 4, 8 minutes.
    assert max(seconds[:12]) == seconds[11] == 2700  # Of an hour.
    assert seconds[12] == DAY.total_seconds() / 2
    assert seconds[13] == 45


async def test_permanent_errors_are_retried_while_the_certificate_is_valid(
    real: Identity,
):
    run = RenewerRun(real, Clock(), *([TOO_OLD] * 3), IdentityError("disk full"), DAY)
    await run.run(DAY)
    assert len(run.tries) == 6
    assert len(run.used) == 1


async def test_renewal_stops_once_an_expired_certificate_is_refused(real: Identity):
    run = RenewerRun(real, Clock(), *([TOO_OLD] * 1000))
    with pytest.raises(EnrollmentError, match="too long ago"):
        await run.run(DAY)
    assert run.tries[-1] >= DAY
    assert run.tries[-2] < DAY


async def test_an_expired_certificate_is_retried_while_no_server_responds(real: Identity):
    run = RenewerRun(real, Clock(), *([AWAY] * 100))
    await run.run(DAY, age=2 * DAY)
    assert len(run.tries) == 101


async def test_a_removed_node_gives_up_at_once(real: Identity):
    run = RenewerRun(real, Clock(), WorkerRemoved("removed"), DAY)
    with pytest.raises(WorkerRemoved):
        await run.run(DAY)
    assert len(run.tries) == 1


async def test_a_certificate_that_the_session_does_not_take_is_a_failure(real: Identity):
    clock, tries = Clock(), []

    async def renew() -> Identity:
        tries.append(clock.at)
        if len(tries) > 2:
            raise asyncio.CancelledError
        return lasting(real, clock.at, DAY)

    def use(_: Identity) -> None:
        raise ZLayerError("not this one")

    with pytest.raises(asyncio.CancelledError):
        await CertificateRenewer(renew, use, clock.timing).run(lasting(real, START, DAY))
    assert tries[1] - tries[0] == timedelta(seconds=45)


# --- wrong clocks -----------------------------------------------------------------------------

CLOCKS = [timedelta(days=2), timedelta(days=75 * 365), timedelta(hours=3), timedelta(days=-2)]


@pytest.mark.parametrize("ahead", CLOCKS, ids=str)
async def test_under_a_wrong_clock_it_is_renewed_in_time_and_not_in_a_loop(
    real: Identity, ahead: timedelta
):
    run = RenewerRun(real, Clock(), *([DAY] * 8))
    run.clock.ahead = ahead
    await run.run(DAY)
    gaps = [b - a for a, b in zip(run.tries, run.tries[1:], strict=False)]
    assert run.tries[0] <= DAY * 0.5
    assert all(DAY * 0.2 <= gap <= DAY * 0.6 for gap in gaps), gaps


@pytest.mark.parametrize("ahead", CLOCKS, ids=str)
async def test_a_clock_that_was_wrong_for_a_while_leaves_nothing_behind(
    real: Identity, ahead: timedelta
):
    run = RenewerRun(real, Clock(), AWAY, DAY, DAY, DAY)
    run.clock.ahead = ahead
    run.on_try = {2: lambda: setattr(run.clock, "ahead", timedelta())}
    await run.run(DAY)
    gaps = [b - a for a, b in zip(run.tries, run.tries[1:], strict=False)]
    assert gaps[0] <= timedelta(minutes=2)
    assert all(DAY * 0.2 <= gap <= DAY * 0.6 for gap in gaps[1:]), gaps


async def test_a_clock_that_is_set_back_while_it_runs_delays_no_renewal(real: Identity):
    clock = Clock()
    run = RenewerRun(real, clock, DAY)
    run.on_try = {1: lambda: setattr(clock, "ahead", timedelta(days=-365))}
    await run.run(DAY)
    assert run.tries == [DAY * 0.5, DAY - BACKDATE]  # As if it were made that much earlier.


async def test_a_certificate_from_the_future_is_replaced_at_once(real: Identity):
    run = RenewerRun(real, Clock(), DAY)
    await run.run(DAY, age=-3 * DAY)
    assert run.tries[0] <= timedelta(seconds=15)

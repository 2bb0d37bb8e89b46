"""The certificate of a server's own session: renewed in time, whatever the clock does."""

import asyncio
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, cast

import pytest

from zlayer_native._bridge.session import Session
from zlayer_native.errors import IdentityError
from zlayer_native.identity.authority import Authority
from zlayer_native.node.cluster import self_session

NOW = datetime(2027, 3, 4, tzinfo=UTC)


class FakeSession:
    """Counts the identities that it is given."""

    def __init__(self) -> None:
        self.identities: list[str] = []

    def set_identity(self, cert_pem: str, key_pem: str, ca_pem: str) -> None:
        self.identities.append(cert_pem)


class Clock:
    """The cluster's time, which moves by what is slept and by what the test says for each look."""

    def __init__(self, moves: list[timedelta]) -> None:
        self.now = NOW
        self.looks = 0
        self._moves = moves

    async def sleep(self, seconds: float) -> None:
        if self.looks == len(self._moves):
            raise asyncio.CancelledError
        self.now += timedelta(seconds=seconds) + self._moves[self.looks]
        self.looks += 1


async def renew(tmp_path: Path, moves: list[timedelta], authority: Authority | None = None) -> int:
    """How often the certificate was replaced."""
    clock, session = Clock(moves), FakeSession()
    authority = authority or Authority.create(tmp_path / "c", now=lambda: NOW)
    authority.use_cluster_clock(lambda: clock.now)
    pair = self_session._new_certificate(authority, 1)
    work = self_session._renew(cast("Session", session), authority, 1, pair, clock.sleep)
    with pytest.raises(asyncio.CancelledError):
        await work
    return len(session.identities)


NOTHING = timedelta()


async def test_the_certificate_is_renewed_once_at_half_of_its_lifetime(tmp_path: Path) -> None:
    assert await renew(tmp_path, [NOTHING] * 60 * 11) == 0
    assert await renew(tmp_path, [NOTHING] * 60 * 13, Authority.open(tmp_path / "c")) == 1


async def test_after_a_suspend_it_is_renewed_within_a_minute(tmp_path: Path) -> None:
    assert await renew(tmp_path, [NOTHING, timedelta(hours=20)]) == 1


@pytest.mark.parametrize("ahead", [timedelta(hours=3), timedelta(days=2), timedelta(days=3000)])
async def test_a_future_dated_certificate_is_replaced_once_the_clock_is_right(
    tmp_path: Path, ahead: timedelta
) -> None:
    # The clock jumps past half of the life, so that a certificate of the future is made.
    jump = max(ahead, timedelta(hours=13))
    assert await renew(tmp_path, [jump, -jump, NOTHING, NOTHING]) == 2


async def test_a_failed_renewal_is_reported_and_retried(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority.create(tmp_path / "c", now=lambda: NOW)
    sign = authority.sign_worker
    calls = 0

    def fail_twice(*args: Any, **options: Any) -> Any:
        nonlocal calls
        calls += 1
        if calls in (2, 3):
            raise IdentityError("no")
        return sign(*args, **options)

    monkeypatch.setattr(authority, "sign_worker", fail_twice)
    assert await renew(tmp_path, [timedelta(hours=13), NOTHING, NOTHING], authority) == 1
    assert calls == 4

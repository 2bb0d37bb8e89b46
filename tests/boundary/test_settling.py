"""A request that fails while a new cluster raises its feature level is retried for a while."""

from __future__ import annotations

import pytest

from zlayer_native._bridge import settling
from zlayer_native._bridge.settling import once_settled
from zlayer_native.errors import FeatureLevelTooLow


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    monkeypatch.setattr(settling, "_RETRY_SECS", 0)
    return []


async def test_a_request_is_retried_until_the_feature_level_rises(calls: list[int]) -> None:
    async def send() -> str:
        calls.append(1)
        if len(calls) < 3:
            raise FeatureLevelTooLow("the cluster is at 1", code="feature_level_too_low")
        return "done"

    assert await once_settled(send) == "done"
    assert len(calls) == 3


async def test_a_request_fails_if_the_feature_level_stays_too_low(
    calls: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    # Each call takes a second.
    monkeypatch.setattr(settling, "monotonic", lambda: len(calls))

    async def send() -> None:
        calls.append(1)
        raise FeatureLevelTooLow("the cluster is at 1", code="feature_level_too_low")

    with pytest.raises(FeatureLevelTooLow):
        await once_settled(send)
    assert len(calls) > 1

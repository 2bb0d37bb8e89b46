"""A request that fails while a new cluster raises its feature level is retried for a while."""

import pytest

from zlayer_native._bridge import settling
from zlayer_native._bridge.settling import all_once_settled, once_settled
from zlayer_native.errors import FeatureLevelTooLow, StoreFull

_TOO_LOW = FeatureLevelTooLow("the cluster is at 1", code="feature_level_too_low")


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


async def test_the_wait_for_a_first_leader_does_not_use_up_the_retries(
    calls: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(settling, "monotonic", lambda: 60 if calls else 0)

    async def send() -> str:
        calls.append(1)
        if len(calls) < 3:
            raise _TOO_LOW
        return "done"

    assert await once_settled(send) == "done"


@pytest.mark.usefixtures("calls")
async def test_only_the_refused_writes_are_sent_again() -> None:
    answers = [[_TOO_LOW, 1, _TOO_LOW], [_TOO_LOW, 2], [3]]
    sent = []

    async def send(writes):
        sent.append("".join(writes))
        return answers.pop(0)

    assert await all_once_settled("abc", send) == [3, 1, 2]
    assert sent == ["abc", "ac", "a"]


async def test_another_error_ends_the_writes() -> None:
    async def send(_):
        return [_TOO_LOW, StoreFull("full", code="limit_reached")]

    with pytest.raises(StoreFull):
        await all_once_settled("ab", send)

"""Rejected requests are summarized in the log once a minute, if there were any."""

import asyncio

import pytest

from tests.captured_logs import capture_logs
from zlayer_native.node.serving.refusal_summary import summarize_refusals


async def test_rejections_are_summarized_once_a_minute() -> None:
    counts = {"sessions_refused_total_unknown": 5.0, "beats_total": 9.0}
    minutes = 0

    async def sleep(seconds: float) -> None:
        nonlocal minutes
        assert seconds == 60
        minutes += 1
        if minutes == 2:
            counts.update(sessions_refused_total_unknown=8.0, http_closed_total_first_byte=2.0)
        if minutes == 4:
            raise asyncio.CancelledError

    with capture_logs() as lines, pytest.raises(asyncio.CancelledError):
        await summarize_refusals(lambda: counts, sleep)
    assert lines == [
        {
            "event": "refusals in the last minute",
            "log_level": "info",
            "sessions_refused_unknown": 3,
            "http_closed_first_byte": 2,
        }
    ]

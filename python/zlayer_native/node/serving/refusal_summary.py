"""Logs a count, once a minute, of the sessions and HTTP connections that a server refused.

The core does the same for the connections of its own ports.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted

#: Seconds between two lines.
_PERIOD_SECS = 60.0

#: Prefixes of the counters' names, each followed by a reason.
_COUNTERS = ("sessions_refused_total_", "http_closed_total_")

_log = get_logger("zlayer.server")


@restarted("summary of refusals")
async def summarize_refusals(
    metrics: Callable[[], Mapping[str, float]],
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
) -> None:
    """Log what was refused since the last line, if anything, until cancelled.

    Args:
        metrics: returns counters by name.
        sleep: waits for the next line, for tests.
    """
    before = _counts(metrics())
    while True:
        await sleep(_PERIOD_SECS)
        now = _counts(metrics())
        added = {name: count - before.get(name, 0) for name, count in now.items()}
        if refused := {name: count for name, count in added.items() if count > 0}:
            _log.info("refusals in the last minute", **refused)
        before = now


def _counts(metrics: Mapping[str, float]) -> dict[str, int]:
    return {
        name.replace("_total_", "_"): int(value)
        for name, value in metrics.items()
        if name.startswith(_COUNTERS)
    }

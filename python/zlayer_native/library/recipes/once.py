"""Chooses one caller in each period.

The key `NAME/once` lists the spans of time that have been won. It never expires, so no period is
won twice, whatever the clocks do. And a period far in the future blocks none before it.
"""

import contextlib
import json
import math
from datetime import datetime

from zlayer_native.errors import RevisionMismatch
from zlayer_native.library.values.kv import KV
from zlayer_native.model.scalars.arguments import Duration, checked_name, seconds, wrong_type
from zlayer_native.model.scalars.quoting import quoted

#: Number of separate spans that are stored. Beyond it, the oldest gap counts as won.
_SPANS_MAX = 64

#: The start and the end of a span of time, in Unix milliseconds.
type Span = tuple[int, int]


async def win_period(values: KV, name: str, every: Duration, at: datetime | float | None) -> bool:
    """Return whether this call is the first of its period; see `Cluster.once`."""
    key = f"{checked_name(name)}/once"
    length = round(seconds(every, "every") * 1000)
    if not length:
        raise ValueError(f"every: expected at least 1 ms; got {quoted(every)}")
    time_ms = round((await values.now() if at is None else _unix_seconds(at)) * 1000)
    start = time_ms - time_ms % length
    while True:
        stored = await values.get(key)
        spans = with_span(json.loads(stored.value) if stored else [], (start, start + length))
        if spans is None:
            return False
        with contextlib.suppress(RevisionMismatch):
            await values.put(key, json.dumps(spans), if_revision=stored.revision if stored else 0)
            return True


def with_span(spans: list[Span], new: Span) -> list[Span] | None:
    """Return sorted spans that also cover `new`; None if any part of `new` is covered already."""
    if any(start < new[1] and new[0] < end for start, end in spans):
        return None
    joined: list[Span] = []
    for start, end in sorted([*spans, new], key=min):
        joined.append((joined.pop()[0] if joined and joined[-1][1] == start else start, end))
    if len(joined) > _SPANS_MAX:
        joined[:2] = [(joined[0][0], joined[1][1])]
    return joined


def _unix_seconds(at: datetime | float) -> float:
    if isinstance(at, datetime):
        if at.utcoffset() is None:
            raise ValueError(
                f"at: {at} has no time zone, so its period depends on the machine: set `tzinfo`"
            )
        return at.timestamp()
    if isinstance(at, bool) or not isinstance(at, int | float):
        raise wrong_type("at", "a datetime with a time zone, or Unix seconds", at)
    if not math.isfinite(at):
        raise ValueError(f"at: expected a finite number of Unix seconds; got {at}")
    return at

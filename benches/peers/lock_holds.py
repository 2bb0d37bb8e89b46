"""Holds of one lock by many clients: whether there was one holder at a time, in order, and gaps."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, NamedTuple

from zlayer_native.bench.stats import quantile

#: Time after the death of a leader in which a longer hand-over is put down to it. Chosen.
AFTER_LEADER_NS = 10_000_000_000


class Hold(NamedTuple):
    """One client's time with the lock; times are `CLOCK_MONOTONIC`, nanoseconds."""

    fence: int
    asked_ns: int
    held_ns: int
    #: Just before its release, or the death of the holder.
    ended_ns: int


@dataclass(frozen=True)
class Killed:
    """Who was killed, and when."""

    #: Fences of holders that were killed.
    fences: frozenset[int]
    leaders_ns: Sequence[int]
    #: TTL of the holders that were killed, seconds.
    ttl: float


def figures(holds: Sequence[Hold], killed: Killed) -> dict[str, Any]:
    """Check the holds, and summarize the hand-overs from the end of one to the next."""
    by_time = sorted(holds, key=lambda hold: hold.held_ns)
    pairs = list(pairwise(by_time))
    after_death = [each for each in pairs if each[0].fence in killed.fences]
    handed_over = [each for each in pairs if each[0].fence not in killed.fences]
    gaps = [_gap_ms(*each) for each in handed_over]
    lost = [_gap_ms(*each) - killed.ttl * 1000 for each in after_death]
    stalls = [_stall_ms(handed_over, leader_ns) for leader_ns in killed.leaders_ns]
    return {
        "holds": len(holds),
        "two_holders": sum(after.held_ns < before.ended_ns for before, after in pairs),
        "fences_repeated": len(holds) - len({hold.fence for hold in holds}),
        "fences_that_fell": sum(after.fence < before.fence for before, after in pairs),
        "overtaken_ms_max": round(_overtaken_ms(by_time), 1),
        "hand_over_p50_ms": round(quantile(gaps, 0.5), 3),
        "hand_over_p99_ms": round(quantile(gaps, 0.99), 3),
        "hand_over_max_ms": round(max(gaps), 1),
        "holders_killed": len(killed.fences),
        "after_ttl_p50_ms": round(quantile(lost, 0.5), 1) if lost else None,
        "after_ttl_max_ms": round(max(lost), 1) if lost else None,
        "leaders_killed": len(stalls),
        "stall_p50_ms": round(quantile(stalls, 0.5), 1) if stalls else None,
        "stall_max_ms": round(max(stalls), 1) if stalls else None,
    }


def _gap_ms(before: Hold, after: Hold) -> float:
    return (after.held_ns - before.ended_ns) / 1e6


def _stall_ms(handed_over: Sequence[tuple[Hold, Hold]], leader_ns: int) -> float:
    """Return the longest hand-over that a leader's death can have held up."""
    near = (
        _gap_ms(before, after)
        for before, after in handed_over
        if after.held_ns > leader_ns and before.ended_ns < leader_ns + AFTER_LEADER_NS
    )
    return max(near, default=0.0)


def _overtaken_ms(by_time: Sequence[Hold]) -> float:
    """Return by how much a client had asked before one that had the lock earlier, at most."""
    latest_ns, most_ns = 0, 0
    for hold in by_time:
        most_ns = max(most_ns, latest_ns - hold.asked_ns)
        latest_ns = max(latest_ns, hold.asked_ns)
    return most_ns / 1e6

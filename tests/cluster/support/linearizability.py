"""Checks that what clients saw of a key is linearizable: as if its calls had been made one by one.

The search is that of Wing and Gong, with Lowe's memory of where it has been. Every value that is
written is another one; so a read tells which write it saw.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

#: End of a call whose outcome is unknown: it may take effect at any later time, or never.
OPEN = math.inf
#: In place of all values that were written with an unknown outcome, and never read.
_UNREAD = "?"


@dataclass(frozen=True, slots=True)
class Call:
    """A call of a client: its times, and what it saw. One that was certainly not done is none.

    Attributes:
        kind: `refused` is a write whose condition did not hold. A delete that found no key is a
            read.
        value: what was read or written; None: no key.
        before: revision that the key had, where the caller knows it; 0: no key.
        made: revision that a put made.
        wanted: revision that a refused write wanted the key to have.
    """

    key: str
    kind: Literal["read", "put", "delete", "refused"]
    began: float
    ended: float = OPEN
    value: str | None = None
    before: int | None = None
    made: int | None = None
    wanted: int | None = None


class Register(NamedTuple):
    """A key between two calls."""

    value: str | None = None
    #: 0 without a key; None if nobody has seen yet which one a write made.
    revision: int | None = 0
    #: Highest that is known. Revisions grow from write to write.
    newest: int = 0

    def after(self, call: Call) -> Register | None:
        """The key after a call; None if the call can't have seen this one."""
        now = self
        if call.before is not None and self.revision != call.before:
            if self.revision is not None or call.before <= self.newest:
                return None
            now = Register(self.value, call.before, call.before)
        if call.kind == "put":
            if call.made is not None and call.made <= now.newest:
                return None
            return Register(call.value, call.made, call.made or now.newest)
        if call.kind == "delete":
            return Register(None, 0, now.newest)
        is_right = now.value == call.value if call.kind == "read" else call.before != call.wanted
        return now if is_right else None


class _Place(NamedTuple):
    """Where the search is: which calls it has put in an order, and what the key is after them."""

    #: All closed calls before this one, by their beginnings.
    first: int
    #: Later ones, a bit each.
    later: int
    #: Of each kind of open calls.
    open: tuple[int, ...]
    register: Register


class _Search:
    def __init__(self, calls: Iterable[Call]) -> None:
        calls = sorted(calls, key=lambda call: call.began)
        self._closed = [call for call in calls if call.ended != OPEN]
        # Of open calls that would do the same, any is as good as the first.
        kinds: defaultdict[object, list[Call]] = defaultdict(list)
        for call in calls:
            if call.ended == OPEN and call.kind in ("put", "delete"):
                kinds[call.kind, call.before].append(call)
        self._open = list(kinds.values())

    def finds_order(self) -> bool:
        start = _Place(0, 0, (0,) * len(self._open), Register())
        been, ways = {start}, [start]
        while ways:
            place = ways.pop()
            if place.first == len(self._closed):
                return True
            # The last one is tried first: a call that ended early, and an open one only in need.
            for following in reversed(list(self._following(place))):
                if following not in been:
                    been.add(following)
                    ways.append(following)
        return False

    def _following(self, place: _Place) -> Iterator[_Place]:
        """Every call that can be the next one: none that is left ended before it began."""
        first, later, taken, register = place
        end, left = OPEN, []
        for at in range(first, len(self._closed)):
            call = self._closed[at]
            if call.began > end:
                break
            if not later >> (at - first) & 1:
                end = min(end, call.ended)
                left.append(at)
        for at in sorted(left, key=lambda at: self._closed[at].ended):
            if (after := register.after(self._closed[at])) is not None:
                start, bits = first, later | 1 << (at - first)
                while bits & 1:
                    start, bits = start + 1, bits >> 1
                yield _Place(start, bits, taken, after)
        for kind, calls in enumerate(self._open):
            if taken[kind] < len(calls) and calls[taken[kind]].began <= end:
                after = register.after(calls[taken[kind]])
                if after not in (None, register):
                    more = (*taken[:kind], taken[kind] + 1, *taken[kind + 1 :])
                    yield place._replace(open=more, register=after)


def _settled(calls: Sequence[Call]) -> list[Call]:
    """Closes each open put that was read: it was done before the end of the first read of it."""
    reads: dict[str | None, Call] = {}
    for call in sorted(calls, key=lambda call: call.ended):
        if call.kind == "read":
            reads.setdefault(call.value, call)

    def settled(call: Call) -> Call:
        if call.kind != "put" or call.ended != OPEN:
            return call
        read = reads.get(call.value)
        if read is None:
            return replace(call, value=_UNREAD)
        return replace(call, made=read.before, ended=max(call.began, read.ended))

    return [settled(call) for call in calls]


def is_linearizable(calls: Sequence[Call]) -> bool:
    """Whether there is an order of the calls on one key that explains all that they saw."""
    return _Search(_settled(calls)).finds_order()


def by_key(calls: Iterable[Call]) -> dict[str, list[Call]]:
    """The calls on each key: keys are checked one by one."""
    keys: defaultdict[str, list[Call]] = defaultdict(list)
    for call in calls:
        keys[call.key].append(call)
    return dict(keys)


# --- failures -------------------------------------------------------------------------------------


def smallest_failure(calls: Sequence[Call]) -> list[Call]:
    """The shortest beginning of a history that fails, without what does not matter."""
    ends = sorted(call.ended for call in calls if call.ended != OPEN)
    good, bad = -1, len(ends) - 1
    while bad - good > 1:
        middle = (good + bad) // 2
        if is_linearizable(_until(calls, ends[middle])):
            good = middle
        else:
            bad = middle
    left = sorted(_settled(_until(calls, ends[bad])), key=lambda call: call.began)
    size = len(left)
    while size:
        before = left
        for start in range(len(left) - size, -size, -size):
            head, part, tail = (
                left[: max(start, 0)],
                left[max(start, 0) : start + size],
                left[start + size :],
            )
            if _can_stand_alone(head + tail, part) and not is_linearizable(head + tail):
                left = head + tail
                continue
            part = list(map(_unconditional, part))
            if not is_linearizable(head + part + tail):
                left = head + part + tail
        size = size // 2 if left == before else min(size, len(left))
    return left


def _unconditional(call: Call) -> Call:
    """The call without what it knew of the key that it changed."""
    return replace(call, before=None) if call.kind in ("put", "delete") else call


def _until(calls: Sequence[Call], end: float) -> list[Call]:
    """The history as it was at a time: what had no answer then is open."""
    begun = [call for call in calls if call.began <= end]
    return [
        call if call.ended <= end else replace(call, ended=OPEN, made=None)
        for call in begun
        if call.ended <= end or call.kind in ("put", "delete")
    ]


def _can_stand_alone(rest: Sequence[Call], left_out: Sequence[Call]) -> bool:
    """Whether no call saw a write that is left out: a failure of the rest is one of all then."""
    seen = {call.before for call in rest} - {None}
    if 0 in seen and any(call.kind == "delete" for call in left_out):
        return False
    # What no answer told may be of an open call.
    untold = seen - {0} - {call.made for call in (*rest, *left_out)}
    if untold and any(call.ended == OPEN for call in left_out):
        return False
    return not seen & {call.made for call in left_out}

"""Divides a commit into transactions, and keeps room in the store for the next commit.

New parts that don't fit into the transaction of the head are written before it, while the old
parts are still in use. So even a command that shrinks the state may need room for a second copy.
A large object therefore occupies twice its size, and fills the difference with reserve keys. Each
transaction trades those for parts or the other way round, so nobody else can take the room.
"""

import copy
from collections import deque
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zlayer_native.library.replicated.layout import Encoded, Keys, Version, new_id
from zlayer_native.library.replicated.state.pieces import TEXT_BYTES_MAX
from zlayer_native.library.values.value_types import ValueChange
from zlayer_native.model.limits import TRANSACTION_BYTES_MAX

#: The writes of one transaction; None deletes.
Writes = dict[str, bytes | None]

_RESERVE_VALUE = bytes(TEXT_BYTES_MAX)
#: A transaction writes parts, deletes parts, and changes reserve keys. Each of the three has these
#: limits, so that together they stay within those of a transaction.
_STEP_KEYS_MAX = 40
_STEP_BYTES_MAX = TRANSACTION_BYTES_MAX * 3 // 8


class Plan(NamedTuple):
    """The transactions of a commit. Only `commit` changes what readers see."""

    staging: list[Writes]
    commit: Writes
    cleanup: list[Writes]


def plan_commit(
    keys: Keys, stored: Mapping[str, ValueChange], base: Version, new: Encoded, *, may_grow: bool
) -> Plan:
    """Plan the change from `base` to `new`. Unless `may_grow`, the plan adds no reserve."""
    if not new.parts and stored.keys() <= {keys.head}:
        return Plan([], {keys.head: new.head}, [])
    usage = _Usage(keys, stored)
    budget = _budget(new.parts, len(new.head))
    if not may_grow:
        budget = min(budget, usage.total)
    puts = deque((key, part) for key, part in new.parts.items() if key not in base.parts)
    replaced = deque(key for key in base.parts if key not in new.parts)
    garbage = usage.garbage(base)

    trial = copy.copy(usage)
    all_puts = deque([*puts, (keys.head, new.head)])
    all_deletions = replaced + garbage
    commit = trial.step(all_puts, all_deletions, budget)
    if not all_puts and trial.has_reserve(budget):
        return Plan([], commit, trial.settle(all_deletions, budget))

    staging_budget = max(budget, usage.total)
    staging = usage.settle(garbage, staging_budget)
    while puts:
        staging.append(usage.step(puts, deque(), staging_budget))
    commit = usage.step(deque([(keys.head, new.head)]), replaced, budget)
    return Plan(staging, commit, usage.settle(replaced, budget))


def plan_cleanup(keys: Keys, stored: Mapping[str, ValueChange], current: Version) -> list[Writes]:
    """Plan to remove what a commit has staged in vain."""
    usage = _Usage(keys, stored)
    budget = min(_budget(current.parts, len(current.head.dump())), usage.total)
    return usage.settle(usage.garbage(current), budget)


def _budget(parts: Mapping[str, bytes], head_size: int) -> int:
    """Return the bytes that an object occupies with its reserve."""
    if not parts:
        return 0
    size = head_size + sum(map(len, parts)) + sum(map(len, parts.values()))
    return 2 * size + 2 * len(_RESERVE_VALUE)


class _Usage:
    """The bytes that an object's keys take, as the planned transactions change them."""

    def __init__(self, keys: Keys, stored: Mapping[str, ValueChange]) -> None:
        self._keys = keys
        self._sizes = {
            key: len(key) + len(entry.value or b"")
            for key, entry in stored.items()
            if key.startswith((keys.parts, keys.log)) or key == keys.draft
        }
        self._used = sum(self._sizes.values())
        self._reserve = tuple(key for key in stored if key.startswith(keys.room))
        self._reserve_key_size = len(keys.room + new_id()) + len(_RESERVE_VALUE)

    @property
    def total(self) -> int:
        """The bytes of all keys."""
        return self._used + len(self._reserve) * self._reserve_key_size

    def garbage(self, version: Version) -> deque[str]:
        """Return the stored keys that are neither the reserve nor a part of `version`."""
        return deque(self._sizes.keys() - version.parts.keys() - {self._keys.head})

    def has_reserve(self, budget: int) -> bool:
        """Whether the keys fill the budget."""
        return len(self._reserve) >= self._wanted_reserve(budget)

    def settle(self, deletions: deque[str], budget: int) -> list[Writes]:
        """Return transactions that delete keys, and make the rest fill the budget."""
        steps = []
        while writes := self.step(deque(), deletions, budget):
            steps.append(writes)
        return steps

    def step(self, puts: deque[tuple[str, bytes]], deletions: deque[str], budget: int) -> Writes:
        """Take one transaction's worth from the queues, and adjust the reserve to the budget."""
        writes: Writes = {}
        for _ in range(_fitting(len(key) + len(value) for key, value in puts)):
            key, value = puts.popleft()
            writes[key] = value
            self._used += len(key) + len(value) - self._sizes.get(key, 0)
        for _ in range(_fitting(map(self._sizes.__getitem__, deletions))):
            key = deletions.popleft()
            writes[key] = None
            self._used -= self._sizes[key]

        missing = self._wanted_reserve(budget) - len(self._reserve)
        if missing > 0:
            count = min(missing, _STEP_BYTES_MAX // self._reserve_key_size + 1, _STEP_KEYS_MAX)
            added = [self._keys.room + new_id() for _ in range(count)]
            writes |= dict.fromkeys(added, _RESERVE_VALUE)
            self._reserve += tuple(added)
        else:
            count = min(-missing, _STEP_KEYS_MAX)
            writes |= dict.fromkeys(self._reserve[:count])
            self._reserve = self._reserve[count:]
        return writes

    def _wanted_reserve(self, budget: int) -> int:
        return max(budget - self._used, 0) // self._reserve_key_size


def _fitting(sizes: Iterable[int]) -> int:
    """Return how many of the next keys fit into one step; at least one, if there is any."""
    count = total = 0
    for size in sizes:
        total += size
        if count == _STEP_KEYS_MAX or (count and total > _STEP_BYTES_MAX):
            break
        count += 1
    return count

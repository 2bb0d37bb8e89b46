"""The record of applied batches, which makes a repeated write harmless."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import chain

from zlayer_native.client.replicated.layout import BatchHeader, Caller, Raised

#: Callers that outlast a snapshot, and the size of their uncollected results. The most recently
#: active callers are kept.
CALLERS_MAX = 1000
OUTCOME_BYTES_MAX = 4 * 1024 * 1024


@dataclass
class Callers:
    """The callers of one object. Every copy has the same record at the same revision."""

    by_id: dict[str, Caller] = field(default_factory=dict)
    #: Callers with no command after this revision were forgotten.
    expired_until: int = 0

    def is_new(self, caller_id: str, number: int, header: BatchHeader) -> bool:
        """Whether a batch was certainly not applied before, and is still wanted."""
        if header.after < self.expired_until:
            return False  # It may have been applied, and then forgotten.
        caller = self.by_id.get(caller_id)
        return caller is None or (number >= caller.floor and number not in caller.outcomes)

    def record(
        self, caller_id: str, number: int, floor: int, revision: int, outcomes: list[str | Raised]
    ) -> None:
        """Remember an applied batch, and forget the outcomes that its caller has collected."""
        if (caller := self.by_id.get(caller_id)) is None:
            caller = self.by_id[caller_id] = Caller(revision, floor)
        caller.revision = revision
        caller.outcomes[number] = outcomes
        while caller.floor < floor:
            caller.outcomes.pop(caller.floor, None)
            caller.floor += 1

    def next_expiry(self) -> int:
        """Return the revision until which callers must expire, for the rest to fit the limits."""
        size = 0
        newest_first = sorted(self.by_id.values(), key=lambda caller: -caller.revision)
        for count, caller in enumerate(newest_first, 1):
            for outcome in chain.from_iterable(caller.outcomes.values()):
                size += len(outcome if isinstance(outcome, str) else outcome.data)
            if count > CALLERS_MAX or size > OUTCOME_BYTES_MAX:
                return caller.revision
        return self.expired_until

    def expire(self, until: int) -> None:
        """Forget the callers with no command after a revision."""
        self.expired_until = until
        self.by_id = {key: caller for key, caller in self.by_id.items() if caller.revision > until}

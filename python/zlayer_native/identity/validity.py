"""Validity periods of certificates. Workers use this module, so it avoids `cryptography`."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

#: Certificates are valid this long before they are made, for clocks that are a little behind.
BACKDATE = timedelta(minutes=5)


@dataclass(frozen=True)
class Validity:
    """The validity period of a certificate, in UTC and whole seconds."""

    not_before: datetime
    not_after: datetime

    @classmethod
    def starting(cls, now: datetime, life: timedelta) -> Validity:
        """Return the period from `BACKDATE` before `now` to `life` after it."""
        start = now.astimezone(UTC).replace(microsecond=0)
        return cls(start - BACKDATE, start + life)

    def until_at_most(self, end: datetime) -> Validity:
        """Return the same period, but ending at `end` at the latest."""
        return Validity(self.not_before, min(self.not_after, end))

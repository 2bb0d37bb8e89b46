"""Tracks which version of each key the reader of a watch has seen."""

from collections.abc import Container


class KnownValues:
    """Filters a repeated full listing down to the changes that the reader has not seen."""

    def __init__(self) -> None:
        self._versions: dict[str, int] = {}

    def is_news(self, key: str, value: bytes | str | None, revision: int) -> bool:
        """Record a change (None is a deletion); return whether it is new to the reader."""
        if value is None:
            self._versions.pop(key, None)
            return True
        # After a restore the same revision may stand for another value.
        version = hash((revision, value))
        before = self._versions.get(key)
        self._versions[key] = version
        return version != before

    def missing_from(self, listed: Container[str]) -> list[str]:
        """Return the known keys that a listing lacks: they have been deleted."""
        return [key for key in self._versions if key not in listed]

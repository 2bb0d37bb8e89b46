"""What the reader of a watch has been told of each key."""

from __future__ import annotations

from collections.abc import Container


class KnownValues:
    """Reduces a listing that comes again to what has changed since the reader's last one."""

    def __init__(self) -> None:
        self._versions: dict[str, int] = {}

    def is_news(self, key: str, value: bytes | str | None, revision: int) -> bool:
        """Note a change, None for a deletion; return whether the reader does not have it yet."""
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

"""The values of a mirror: a dictionary that one task changes while any thread reads it."""

import threading
from collections.abc import Iterable, Mapping

from zlayer_native.model.values import ChangedValue


class MirroredDict:
    """Applies whole transactions in place, so that a change costs the same at any size.

    A reader that iterates gets the dictionary itself, and the next change then works on a copy.
    """

    def __init__(self, values: dict[str, bytes]) -> None:
        self._values = values
        self._is_shared = False
        # Reentrant, because a signal handler may read too.
        self._lock = threading.RLock()

    def __getitem__(self, key: str) -> bytes:
        with self._lock:
            return self._values[key]

    def __len__(self) -> int:
        with self._lock:
            return len(self._values)

    def snapshot(self) -> Mapping[str, bytes]:
        """Return the values as they are now; later changes do not affect the result."""
        with self._lock:
            self._is_shared = True
            return self._values

    def copy(self) -> dict[str, bytes]:
        """Return a new dictionary of the values."""
        with self._lock:
            return self._values.copy()

    def apply(self, changes: Iterable[ChangedValue]) -> None:
        """Apply changes, which readers see all at once."""
        with self._lock:
            if self._is_shared:
                self._values, self._is_shared = self._values.copy(), False
            for key, value, _ in changes:
                if value is None:
                    self._values.pop(key, None)
                else:
                    self._values[key] = value

    def replace(self, values: dict[str, bytes]) -> bool:
        """Replace all values; return whether they differ from the former ones."""
        if values == self._values:
            return False
        with self._lock:
            self._values, self._is_shared = values, False
        return True

"""Replicated classes that several tests use."""

from __future__ import annotations

import zlayer_native as zl


class SoldOut(Exception):
    def __init__(self, wanted: int, *, free: int) -> None:
        super().__init__(f"{wanted} wanted")
        self.free = free


class Journal(zl.Replicated):
    entries: list[str] = []  # noqa: RUF012

    @zl.command
    def append(self, entry: str) -> int:
        self.entries.append(entry)
        return len(self.entries)

    @zl.command
    def append_and_fail(self, entry: str) -> None:
        self.append(entry)
        raise SoldOut(3, free=2)


async def append_many(journal, count, entry="x"):
    """More than 120 make a snapshot."""
    for _ in range(count):
        await journal.append(entry)

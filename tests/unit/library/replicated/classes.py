"""Replicated classes that several tests use."""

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
    def extend(self, entries: list[str]) -> None:
        self.entries += entries

    @zl.command
    def keep_every(self, step: int) -> None:
        self.entries = self.entries[::step]

    @zl.command
    def take(self, count: int) -> None:
        del self.entries[:count]

    @zl.command
    def append_and_fail(self, entry: str) -> None:
        self.append(entry)
        raise SoldOut(3, free=2)


def numbered(count, size=1000):
    """Entries that all differ. More than 400 of the default size need several transactions."""
    return [f"{number}.".ljust(size, "x") for number in range(count)]


async def append_many(journal, count, entry="x"):
    for _ in range(count):
        await journal.append(entry)

"""A baseline of the Raft log: a table of SQLite, whose commits survive a power cut."""

import sqlite3
from collections.abc import Iterable
from pathlib import Path


class SqliteLog:
    """Entries by their row id, with a write-ahead log that is synced at each commit."""

    def __init__(self, path: Path) -> None:
        self._database = sqlite3.connect(path)
        # A `RaftLog` is also opened exclusively. This saves SQLite the locks of each transaction.
        self._database.execute("PRAGMA locking_mode=EXCLUSIVE")
        self._database.execute("PRAGMA journal_mode=WAL")
        self._database.execute("PRAGMA synchronous=FULL")
        self._database.execute(
            "CREATE TABLE IF NOT EXISTS log (id INTEGER PRIMARY KEY, term INTEGER, data BLOB)"
        )

    def append_many(self, entries: Iterable[tuple[int, bytes]]) -> None:
        """Make entries durable in one transaction."""
        with self._database:
            self._database.executemany("INSERT INTO log (term, data) VALUES (?, ?)", entries)

    def read(self, start: int, stop: int) -> list[tuple[int, bytes]]:
        """Return the entries from `start` on and before `stop`."""
        query = "SELECT term, data FROM log WHERE id >= ? AND id < ? ORDER BY id"
        return self._database.execute(query, (start, stop)).fetchall()

    def close(self) -> None:
        """Close the database."""
        self._database.close()

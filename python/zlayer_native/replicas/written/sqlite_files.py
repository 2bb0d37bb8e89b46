"""Recognises SQLite databases by their content, and the files that belong to them."""

import contextlib
import os
import stat

from zlayer_native.system.files.folders import Folder

_HEADER = b"SQLite format 3\0"
#: A database consists of pages, whose size is a multiple of this.
_PAGE_BYTES_MIN = 512
#: The suffixes of the files that hold a database's newest transactions, or undo an unfinished one.
JOURNALS = ("-wal", "-journal")
#: These also include the index of the WAL, which SQLite rebuilds.
COMPANIONS = (*JOURNALS, "-shm")


def may_be_database(status: os.stat_result) -> bool:
    """Whether a file has the type and the size of a database."""
    is_paged = status.st_size > 0 and status.st_size % _PAGE_BYTES_MIN == 0
    return is_paged and stat.S_ISREG(status.st_mode)


def is_database(root: Folder, name: str) -> bool:
    """Whether a file begins as a database does. Blocks."""
    with contextlib.suppress(OSError), root.read(name) as file:
        return file.read(len(_HEADER)) == _HEADER
    return False


def database_of(name: str) -> str | None:
    """Return the database that a file would belong to, judging by its suffix."""
    return name.rpartition("-")[0] if name.endswith(COMPANIONS) else None

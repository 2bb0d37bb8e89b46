"""What a program stores in a `RaftLog`: one log that it closed, and one that it died with."""

from pathlib import Path

import zlayer_native as zl
from tests.compat.stored.site import Site

FOLDERS = ("raft-log-closed", "raft-log-abandoned")

#: Makes each kind of record. The long entries fill more than one segment, and compress well.
_PROGRAM = """
import os, sys
import zlayer_native as zl

def filled(folder):
    log = zl.RaftLog(folder)
    log.save_vote(1, candidate=2)
    log.append_many([(1, b"purged"), (1, b"purged too"), (1, b"")])
    for number in range(20):
        log.append(2, bytes([number]) * (512 << 10))
    log.append_many([(2, b"truncated"), (2, b"truncated too")])
    log.truncate_after(23)
    log.save_vote(3, candidate=7)
    log.append(3, bytes(range(256)))
    log.purge_through(2)
    return log

filled(sys.argv[1]).close()
abandoned = filled(sys.argv[2])
os._exit(0)
"""

_ENTRIES = [
    (1, b""),
    *((2, bytes([number]) * (512 << 10)) for number in range(20)),
    (3, bytes(range(256))),
]


def is_offered(running: Site) -> bool:
    return running.run("-c", "import zlayer_native as z; print(hasattr(z, 'RaftLog'))") == "True\n"


def write(running: Site) -> None:
    running.run("-c", _PROGRAM, *FOLDERS)


def check(folder: Path) -> None:
    """Asserts that today's build reads the whole log, and can append to it."""
    with zl.RaftLog(folder) as log:
        assert (log.vote, log.first_index, log.term_at(2)) == ((3, 7), 3, 1)
        assert log.read() == _ENTRIES
        assert log.append(4, b"appended") == 25
    with zl.RaftLog(folder) as log:
        assert log.read() == [*_ENTRIES, (4, b"appended")]

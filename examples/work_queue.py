"""A work queue that survives crashes, on a `RaftLog`.

    python work_queue.py FOLDER put "resize a.png" "resize b.png"
    python work_queue.py FOLDER work

A job is removed only after it was handled, so the job that a crash interrupts is handled again.
"""

import sys
from collections.abc import Callable, Iterable

import zlayer_native as zl

#: A queue has no elections, so every entry has the same term.
TERM = 1


def put(log: zl.RaftLog, jobs: Iterable[str]) -> None:
    """Store all the jobs or none. They are durable when this returns."""
    log.append_many((TERM, job.encode()) for job in jobs)


def work(log: zl.RaftLog, handle: Callable[[str], object]) -> None:
    """Handle the jobs in order until the queue is empty. Other threads may add jobs meanwhile."""
    while batch := log.read(max_bytes=1 << 20):
        for index, (_, job) in enumerate(batch, log.first_index):
            handle(job.decode())
            log.purge_through(index)


if __name__ == "__main__":
    match sys.argv[1:]:
        case [folder, "put", *jobs]:
            with zl.RaftLog(folder) as queue:
                put(queue, jobs)
        case [folder, "work"]:
            with zl.RaftLog(folder) as queue:
                work(queue, lambda job: print(job, flush=True))
        case _:
            sys.exit(__doc__)

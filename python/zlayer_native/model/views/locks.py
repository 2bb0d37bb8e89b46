"""The holder of a lock, as a cluster reports it."""

from dataclasses import dataclass

from zlayer_native._public import public


@public
@dataclass(frozen=True)
class LockHolder:
    """The process that holds a lock or leads an election.

    Attributes:
        owner: the holder's description of itself; `host:pid` for this package.
        fence: its fencing token, which increases with each new holder.
        since_ms: when it acquired the lock, in Unix milliseconds.
        waiters: number of processes in the queue.
        holders: number of holders of a semaphore or shared lock, of which this is the earliest.
    """

    owner: str
    fence: int
    since_ms: int
    waiters: int
    holders: int = 1

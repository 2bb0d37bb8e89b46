"""Errors of leadership, membership, watches and locks."""

from zlayer_native.errors.base import ZLayerError


class NotLeader(ZLayerError):
    """This server is not the leader. `leader_id` names the leader, if known."""

    def __init__(self, message: str, *, leader_id: int | None = None) -> None:
        super().__init__(message)
        self.leader_id = leader_id


class NoLeader(ZLayerError):
    """There is currently no leader."""


class NoQuorum(NoLeader):
    """There is no leader because too few voters are reachable; the message names the others."""


class OutcomeUnknown(ZLayerError):
    """The command was sent but not acknowledged. Check whether it took effect before retrying."""


class Overloaded(ZLayerError):
    """A bounded queue is full; try again later."""


class MembershipChangeRefused(ZLayerError):
    """A change to the set of servers was refused; nothing was changed. `code` is stable."""

    def __init__(self, message: str, *, code: str = "servers_unchanged") -> None:
        super().__init__(message)
        self.code = code


class WatchCompacted(ZLayerError):
    """The changes that a watch asked for were compacted; watch from the beginning."""


class LockLost(ZLayerError):
    """A lock was lost while it was held; another process may have acquired it since."""


class LockTimeout(ZLayerError, TimeoutError):
    """The wait for a lock timed out. `owner` and `fence` identify the current holder."""

    def __init__(self, message: str, *, owner: str = "", fence: int | None = None) -> None:
        super().__init__(message)
        self.owner = owner
        self.fence = fence


class NestedLock(LockTimeout):
    """A thread or task has asked for a lock that it already holds. Locks are not re-entrant."""


class QueueEmpty(LockTimeout):
    """The wait for an item of a work queue timed out."""


#: Transient errors, as during an election or a restart: the same call may succeed later.
PASSING = (NoLeader, OutcomeUnknown, Overloaded)

#: Codes of `MembershipChangeRefused` (`zlayer_raft::MembershipError`).
MEMBERSHIP_CODES = frozenset(
    {
        "alone",
        "already_formed",
        "already_member",
        "change_in_progress",
        "feature_level_not_spoken",
        "last_voter",
        "no_learner",
        "no_server_id",
        "no_voter",
        "not_member",
        "server_behind",
        "server_elsewhere",
        "server_refuses",
        "server_retired",
        "server_unreachable",
        "too_few_answer",
        "too_many_servers",
    }
)

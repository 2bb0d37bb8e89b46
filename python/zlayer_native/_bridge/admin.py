"""Administrative requests to the servers and their answers. Twins of `zlayer_node`'s.

A request is a dict with one key, which names it: `{"remove": {"id": 3}}`.
"""

from __future__ import annotations

from typing import Literal, NotRequired, Protocol, TypeAlias, TypedDict, overload

from zlayer_native._bridge.commands import Done, HeldLock
from zlayer_native._bridge.server_options import MemberOptions
from zlayer_native._bridge.services import (
    ChangeService,
    ListServices,
    LogsPart,
    ReadLogs,
    ServiceAnswer,
    ServiceChanged,
    ServiceNews,
    ServiceRequest,
    ServicesPage,
    ServicesPart,
    ServiceView,
    ShowService,
)
from zlayer_native._bridge.views import Observed


class MemberList(TypedDict):
    """The servers that form a cluster."""

    members: list[MemberOptions]


class ServerIds(TypedDict):
    """Ids of servers."""

    ids: list[int]


class ServerId(TypedDict):
    """The id of a server."""

    id: int


class Successor(TypedDict):
    """The next leader; None for the voter whose log is the most complete."""

    to: NotRequired[int | None]


class HeldLocks(TypedDict):
    """Locks with their fences."""

    items: list[HeldLock]


class Removal(TypedDict):
    """A server to remove."""

    id: int
    #: Remove it also if too few servers would answer afterwards.
    even_without_quorum: NotRequired[bool]
    #: Who asked for it.
    actor: NotRequired[str]


class NewFile(TypedDict):
    """Path of a file that must not exist, on the asked server's machine."""

    path: str


class Empty(TypedDict):
    """No fields."""


class Form(TypedDict):
    """Form a cluster of servers that are up and new. Answer: `Done`."""

    form: MemberList


class Add(TypedDict):
    """Add a server as a learner. Answer: `Done`."""

    add: MemberOptions


class Promote(TypedDict):
    """Make voters of learners that have caught up. Answer: `Done`."""

    promote: ServerIds


class Remove(TypedDict):
    """Remove a server for good. Answer: `Done`.

    Refused with code `too_few_answer` if too few servers would answer afterwards.
    """

    remove: Removal


class Move(TypedDict):
    """Record new addresses of a server. Answer: `Done`."""

    move: MemberOptions


class Transfer(TypedDict):
    """Transfer the leadership. Answer: `Transferred`."""

    transfer: Successor


class Barrier(TypedDict):
    """Wait until reads here hold all that was acknowledged anywhere before. Answer: `Done`."""

    barrier: Empty


class Members(TypedDict):
    """List the servers as the leader sees them. Answer: `MembersView`."""

    members: Empty


class Observe(TypedDict):
    """Ask the leader what it observes of nodes. Answer: `Observed` by id in digits."""

    observed: ServerIds


class Clock(TypedDict):
    """Read the leader's wall clock, as servers do of each other. Answer: `WallClock`."""

    clock: Empty


class RenewLocks(TypedDict):
    """Renew the leases of locks. Answer: `LocksRenewed`."""

    renew_locks: HeldLocks


class Snapshot(TypedDict):
    """Save the acknowledged state in a new file. Answer: `BackupHeader`."""

    snapshot: NewFile


class Transferred(TypedDict):
    """The new leader."""

    leader: int


class LocksRenewed(TypedDict):
    """The locks that are no longer held."""

    gone: list[HeldLock]


class WallClock(TypedDict):
    """A server's wall clock, Unix milliseconds."""

    wall_ms: int


class Member(TypedDict):
    """A server. The last four fields are None unless the leader answers, and for the leader."""

    id: int
    #: Empty until the cluster has recorded the server.
    name: str
    raft_addr: str
    api_addr: str
    #: `host:port` that workers dial; empty where there are none, or it is not known.
    worker_addr: str
    voter: bool
    #: `node` in mode `static`, which has no voters.
    role: Literal["leader", "voter", "learner", "node"]
    #: Index of the last log entry that it has.
    matched: int | None
    #: Log entries that it lacks.
    lag: int | None
    #: Milliseconds since it answered the leader.
    silent_ms: int | None
    #: Why it refuses the leader's connection.
    refused: str | None


class JoiningServer(TypedDict):
    """A server that has enrolled and is no member yet."""

    id: int
    raft_addr: str


class MembersView(TypedDict):
    """The servers of the cluster, by id."""

    items: list[Member]
    #: Of the leader alone.
    joining: NotRequired[list[JoiningServer]]
    #: Whether a change of the members is under way.
    is_changing: bool
    leader: int | None
    term: int


class BackupHeader(TypedDict):
    """What a backup says of itself."""

    #: The cluster whose state it holds.
    cluster_id: str
    applied_index: int
    #: Stamp of the newest entry, Unix milliseconds.
    stamp_ms: int
    #: Digest of the state, 16 hex digits.
    hash: str
    #: Of a backup of format 1 alone: the digest that was shown when it was saved.
    saved_hash: NotRequired[str]
    nodes: int
    #: When it was saved, by the server's wall clock, Unix milliseconds.
    created_ms: int


PlainRequest: TypeAlias = Form | Add | Promote | Remove | Move | Barrier
AdminRequest: TypeAlias = (
    PlainRequest | Transfer | Members | Observe | Clock | RenewLocks | Snapshot | ServiceRequest
)
AdminAnswer: TypeAlias = (
    Done
    | Transferred
    | MembersView
    | dict[str, Observed]
    | WallClock
    | LocksRenewed
    | BackupHeader
    | ServiceAnswer
)


class Administers(Protocol):
    """Answers administrative requests; each kind of request has its kind of answer."""

    @overload
    async def admin_request(self, request: Transfer) -> Transferred: ...
    @overload
    async def admin_request(self, request: Members) -> MembersView: ...
    @overload
    async def admin_request(self, request: Observe) -> dict[str, Observed]: ...
    @overload
    async def admin_request(self, request: Clock) -> WallClock: ...
    @overload
    async def admin_request(self, request: RenewLocks) -> LocksRenewed: ...
    @overload
    async def admin_request(self, request: Snapshot) -> BackupHeader: ...
    @overload
    async def admin_request(self, request: ChangeService) -> ServiceChanged: ...
    @overload
    async def admin_request(self, request: ListServices) -> ServicesPage: ...
    @overload
    async def admin_request(self, request: ShowService) -> ServiceView: ...
    @overload
    async def admin_request(self, request: ReadLogs) -> LogsPart | None: ...
    @overload
    async def admin_request(self, request: ServiceNews) -> ServicesPart: ...
    @overload
    async def admin_request(self, request: PlainRequest) -> Done: ...
    async def admin_request(self, request: AdminRequest) -> AdminAnswer:
        """Send a request to the servers; the leader answers, whichever server is asked.

        Raises:
            MembershipChangeRefused: a change of the servers was refused.
            Refused: a change of a service was refused; a subclass by refusal code.
            NoLeader: no server leads.
            OutcomeUnknown: it is not known whether it was done.
            CoreError: a field is missing, unknown or of the wrong type.
            CoreStopped: the core ended.
        """

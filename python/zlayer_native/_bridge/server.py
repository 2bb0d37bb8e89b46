"""The server's core for asyncio: commands are awaited, changes wake the loop, reads are JSON."""

import asyncio
import functools
import itertools
import json
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import Any, cast, overload

from zlayer_native._bridge.calls import Administers
from zlayer_native._bridge.documents import Document, Metrics, parse
from zlayer_native._bridge.levels import feature_levels
from zlayer_native._bridge.requests import DRAIN_MAX, Requests, encode_request
from zlayer_native._bridge.settling import once_settled
from zlayer_native._bridge.threads import in_thread
from zlayer_native._native import ServerNode
from zlayer_native.errors import CoreStopped, RemovedFromCluster, ServerCopied
from zlayer_native.model.generated.coordination import (
    Claim,
    HeldLock,
    LockTurn,
    ValueDocument,
    ValueRead,
    ValueUpdates,
)
from zlayer_native.model.values import (
    KeyCondition,
    KeyValue,
    KeyWrite,
    LockCondition,
    StoredSnapshot,
    WatchPart,
)
from zlayer_native.model.views.locks import LockHolder
lazy from zlayer_native.model.generated import admin, commands, views
lazy from zlayer_native.model.generated.server_options import ServerOptions
lazy from zlayer_native.model.generated.spec import Spec
lazy from zlayer_native.model.generated.views import (
    ApiTokensPage,
    CaView,
    CaWaiting,
    ClientsPage,
    EventClass,
    EventsPage,
    EventsQuery,
    LocksPage,
    LockView,
    Node,
    NodesPage,
    NodesQuery,
    SecretHolder,
    Status,
    Token,
    TokenNodesPage,
    TokensPage,
    TokensQuery,
    ValuesPage,
)

#: Maximum number of values on a page: a few milliseconds to read. The core also limits its size.
_VALUES_PAGE = 500

#: Seconds to wait for a leadership transfer before stopping: about ten times the usual time.
_HAND_OVER_SECS = 2.0
#: Seconds to wait for the core's threads when it stops.
_STOP_SECS = 5.0
#: A single voter's reads need no wait. One in this many yields to the event loop all the same, so
#: that a task which polls a value does not starve the task that will write it.
_READS_PER_YIELD = 64


@dataclass
class _Progress:
    """The mutable state of a running core, which all scoped copies of a server share."""

    #: Set, and replaced, once the newest event's revision is no longer `awaited_revision`.
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    #: The oldest revision at which a task began to wait for `changed`; None if none waits.
    awaited_revision: int | None = None
    is_stopped: bool = False


class Server(Requests, Administers):
    """Owns a `ServerNode`, on one event loop. Create it with `await Server.start(options)`.

    Attributes:
        node_id: id of this server.
        cluster_id: id of its cluster.
        scope: the project that requests and views are limited to; None for the whole cluster.
    """

    def __init__(self, node: ServerNode, node_id: int, cluster_id: str) -> None:
        super().__init__(node, f"server {node_id}")
        self._node = node
        self.node_id = node_id
        self.cluster_id = cluster_id
        self.scope: str | None = None
        self._progress = _Progress()
        self._watches: set[int] = set()
        self._current_reads = itertools.count(1)
        self._prepare_request: Callable[[], Awaitable[None]] | None = None
        #: Completes if the core stops without being asked to.
        self.failed: asyncio.Future[CoreStopped] = asyncio.get_running_loop().create_future()

    @classmethod
    async def start(cls, options: ServerOptions) -> Server:
        """Start the core; return when the worker port listens.

        Raises:
            CoreError: the address, the data directory, a certificate or an option can't be used.
        """
        payload = json.dumps(options).encode()
        node = await in_thread(ServerNode.start, payload)
        return cls(node, options["node_id"], options["cluster_id"])

    def within(self, project: str | None) -> Server:
        """Return the same server with another scope: one project, or for None the whole cluster.

        Within a project, the core takes and gives local names, and leaves out the others' things.
        Commands are not limited: as in the log, their names are qualified.
        """
        if project == self.scope:
            return self
        scoped = self._copy()
        scoped.scope = project
        return scoped

    def after(self, prepare: Callable[[], Awaitable[None]]) -> Server:
        """Return the same server, whose commands, admin requests and barriers await `prepare`."""
        view = self._copy()
        view._prepare_request = prepare
        return view

    @property
    def project(self) -> str:
        """The project of names that are not qualified."""
        return self.scope or "default"

    @property
    def address(self) -> str:
        """`host:port` of the worker port."""
        return self._node.local_addr()

    @property
    def raft_address(self) -> str | None:
        """`host:port` of the Raft port; None on a single server."""
        return self._node.raft_addr()

    def admit_guests(self, socket: str) -> None:
        """Accept the folder's guests on a new Unix socket; raises `OSError`."""
        self._node.admit_guests(socket)

    def has_leader(self) -> bool:
        """Whether this server is the leader, or is in contact with it, and may serve."""
        metrics = self.metrics()
        return bool(metrics["raft_leader"]) and metrics["feature_level"] >= feature_levels()[0]

    @overload
    async def propose(
        self, command: commands.Redeem | commands.RedeemServer
    ) -> commands.Redeemed: ...
    @overload
    async def propose(
        self, command: commands.RenewCertificate
    ) -> commands.Done | commands.IdentityCopied: ...
    @overload
    async def propose(
        self, command: commands.Put | commands.Delete | commands.Transact | commands.ChangeService
    ) -> commands.Written: ...
    @overload
    async def propose(self, command: commands.AcquireLock) -> commands.Locked | commands.Queued: ...
    @overload
    async def propose(self, command: commands.ReleaseLocks) -> commands.Released: ...
    @overload
    async def propose(self, command: commands.Transition) -> commands.Transitioned: ...
    @overload
    async def propose(self, command: commands.Command) -> commands.Outcome: ...
    async def propose(self, command: commands.Command) -> commands.Outcome:
        """Commit a command and return its outcome; see `calls.Proposes`."""
        send = functools.partial(self._node.submit, timeout_ms=self._timeout_ms)
        return cast("commands.Outcome", await self._send_with_level_retries(send, command))

    async def _send_admin_request(self, request: admin.AdminRequest) -> object:
        send = functools.partial(self._node.admin_request, project=self.scope)
        return await self._send_with_level_retries(send, request)

    async def _send_with_level_retries(
        self, send: Callable[[int, bytes], None], document: object
    ) -> object:
        """Send a document and return the response, retrying while the feature level rises."""
        if self._prepare_request is not None:
            await self._prepare_request()
        payload = json.dumps(document).encode()
        return await once_settled(
            lambda: self._call(lambda ticket: send(ticket, payload)), self._sleep
        )

    async def read_barrier(self) -> None:
        """Wait until reads on this server see every write that was acknowledged before the call.

        Raises:
            NoLeader: no server leads.
            CoreStopped: the core ended.
        """
        if self._prepare_request is not None:
            await self._prepare_request()
        await self._call(lambda ticket: self._node.read_barrier(ticket, self._timeout_ms))

    async def _catch_up(self, *, stale: bool) -> None:
        if stale:
            self.check_open()
        elif self._node.is_always_current():
            if not next(self._current_reads) % _READS_PER_YIELD:
                await self._sleep(0)
            self.check_open()
        else:
            await self.read_barrier()

    async def _expire_due(self, read_json: bytes) -> None:
        """Commit the expiry of the keys that are due, if a read may find one."""
        if self._node.must_expire_before(read_json):
            await self.propose({"type": "expire_values"})
            await self._catch_up(stale=False)

    async def _prepare(self, read: ValueRead, *, stale: bool) -> bytes:
        """Make a read linearizable, unless it is `stale`; return it as JSON."""
        read_json = encode_request(read)
        await self._catch_up(stale=stale)
        if not stale:
            await self._expire_due(read_json)
        return read_json

    async def read_value(self, key: str, *, stale: bool) -> KeyValue | None:
        """Return a value; see `Coordination.read_value`."""
        await self._catch_up(stale=stale)
        entry = self._node.read_value(key)
        if entry is None or entry.expires_at is None or stale or not self._node.has_due_values():
            return entry
        await self._expire_due(encode_request({"get": {"keys": [key]}}))
        return self._node.read_value(key)

    async def read(self, read: ValueRead, *, stale: bool) -> Any:
        """Carry out any read; see `Values.read`."""
        return self._node.read_values(await self._prepare(read, stale=stale))

    async def snapshot_values(self, prefix: str, *, stale: bool) -> StoredSnapshot:
        """Return all values of a prefix; see `Coordination.snapshot_values`."""
        return cast("StoredSnapshot", await self.read({"list": {"prefix": prefix}}, stale=stale))

    async def read_document(self, read: ValueRead) -> Document[ValuesPage]:
        """Carry out a read that returns values, in the format of the HTTP API."""
        read_json = await self._prepare(read, stale=False)
        return Document(await in_thread(self._node.values_document, read_json))

    async def get_value(self, key: str, *, stale: bool) -> ValueDocument | None:
        """As `read_value`, in the format of the HTTP API."""
        await self._prepare({"get": {"keys": [key]}}, stale=stale)
        content = self.value(key)
        return None if content is None else parse(content)

    async def list_values(self, prefix: str, after: str, *, stale: bool) -> list[ValueDocument]:
        """Return a page of the values with a prefix, in the format of the HTTP API."""
        await self._prepare({"list": {"prefix": prefix}}, stale=stale)
        return parse(self.values(prefix, after, _VALUES_PAGE))["items"]

    def put_value(self, key: str, value: bytes, if_revision: int | None) -> Awaitable[int]:
        """Write a value; see `Coordination.put_value`."""
        return self._writes.write((key, value, if_revision), self._timeout_ms)

    async def delete_value(
        self, key: str, if_revision: int | None, if_held: Sequence[LockCondition] = ()
    ) -> int:
        """Delete a key; see `Coordination.delete_value`."""
        delete: commands.Delete = {"type": "delete", "key": key, "if_revision": if_revision}
        if not if_held:
            return (await self.propose(delete))["revision"]
        locks: list[HeldLock] = [{"name": name, "fence": fence} for name, fence in if_held]
        fenced: commands.IfHeld = {
            "type": "if_held",
            "lock": locks[0],
            "also_held": locks[1:],
            "write": delete,
        }
        return cast("commands.Written", await self.propose(fenced))["revision"]

    async def delete_prefix(self, prefix: str, if_held: Sequence[LockCondition] = ()) -> int:
        """Delete all keys of a prefix; see `Coordination.delete_prefix`."""
        return await once_settled(
            lambda: self._writes.write((prefix, if_held), self._timeout_ms), self._sleep
        )

    async def transact(
        self,
        writes: Sequence[KeyWrite],
        conditions: Sequence[KeyCondition],
        if_held: Sequence[LockCondition] = (),
    ) -> int:
        """Write several keys; see `Coordination.transact`."""
        return await once_settled(
            lambda: self._writes.write(((writes, conditions, ()), if_held), self._timeout_ms),
            self._sleep,
        )

    async def await_lock(self, name: str, fence: int, timeout: float) -> Claim:
        """Wait at most `timeout` seconds for a waiter to get the lock; return its state."""
        wait_ms = round(timeout * 1000)
        turn = await self._call(lambda ticket: self._node.await_lock(ticket, name, fence, wait_ms))
        return cast("LockTurn", turn)["claim"]

    async def lock_holder(self, name: str) -> LockHolder | None:
        """Return the current holder of a lock, or None if the lock is free."""
        await self._catch_up(stale=False)
        if (record := self._node.lock(name)) is None:
            return None
        lock: LockView = json.loads(record)
        waiters, holders = len(lock.get("waiters", ())), lock.get("holders", 1)
        return LockHolder(lock["owner"], lock["fence"], lock["since_ms"], waiters, holders)

    def locks(self) -> Document[LocksPage]:
        """All held locks, with their waiters."""
        return Document(self._node.locks())

    async def _begin_watch(self, watch: int, prefix: str, seen: int) -> None:
        if watch not in self._watches:
            if not 0 < seen <= self._applied_index():
                await self.read_barrier()  # This server may be behind the one that returned `seen`.
                await self._expire_due(encode_request({"list": {"prefix": prefix}}))
            self._watches.add(watch)

    async def next_changes(self, watch: int, prefix: str, seen: int) -> WatchPart:
        """Wait for changes; see `Coordination.next_changes`.

        If a call is cancelled, the changes that it would have returned are lost, so the caller must
        close the watch.
        """
        await self._begin_watch(watch, prefix, seen)
        part = await self._call(lambda ticket: self._node.next_changes(ticket, watch, prefix, seen))
        return WatchPart._make(part)

    async def next_values(self, watch: int, prefix: str, seen: int, mark: int = 0) -> ValueUpdates:
        """Return a watch's next changes like `next_changes`, but in the HTTP API's format.

        `seen` is the last revision that the client received. `mark` came with that revision and
        identifies its history, so that a restored cluster that reuses revisions is detected.
        """
        await self._begin_watch(watch, prefix, seen)
        news = await self._call(
            lambda ticket: self._node.next_values(ticket, watch, prefix, seen, mark)
        )
        return cast("ValueUpdates", news)

    def _applied_index(self) -> int:
        self.check_open()
        return parse(self.values("", "", 0))["revision"]

    def close_watch(self, watch: int) -> None:
        """End a watch; see `Coordination.close_watch`."""
        self._watches.discard(watch)
        self._node.close_watch(watch)

    def _drain(self) -> None:
        super()._drain()
        progress = self._progress
        # Most wake-ups are responses, which should not cost a turn of every watch of events.
        awaited = progress.awaited_revision
        if awaited is not None and awaited != self._node.revision():
            progress.changed.set()
            progress.changed = asyncio.Event()
            progress.awaited_revision = None
        self._check_health()

    def _check_health(self) -> None:
        stopped = self._node.stopped()
        if stopped is not None and not self.failed.done() and not self._progress.is_stopped:
            kind = RemovedFromCluster if self._node.was_removed() else CoreStopped
            self.failed.set_result((ServerCopied if self._node.was_copied() else kind)(stopped))

    async def wait_revision(self, after: int, timeout: float) -> int:
        """Wait until the newest event's revision is above `after`, at most `timeout` seconds.

        Returns:
            The newest revision, which is `after` or less if the time was up or the core stopped.

        Raises:
            ForkedProcess: this is a forked child.
        """
        self._wakeup.check()
        deadline = asyncio.get_running_loop().time() + timeout
        while (revision := self._node.revision()) <= after and not self._progress.is_stopped:
            changed = self._progress.changed
            if self._progress.awaited_revision is None:
                self._progress.awaited_revision = revision
            try:
                async with asyncio.timeout_at(deadline):
                    await changed.wait()
            except TimeoutError:
                return self._node.revision()
        return revision

    def nodes(self, query: NodesQuery) -> Document[NodesPage]:
        """A page of nodes in order of id."""
        return Document(self._node.nodes(json.dumps(query).encode(), self.scope))

    def node(self, node_id: int) -> Document[Node] | None:
        """The node with this id, or None."""
        return _document(self._node.node(node_id, self.scope))

    def clients(self, after: int, limit: int) -> Document[ClientsPage]:
        """A page of the clients with ids above `after`, in order."""
        return Document(self._node.clients(after, limit))

    def tokens(self, query: TokensQuery) -> Document[TokensPage]:
        """A page of tokens in order of id, without any secret."""
        return Document(self._node.tokens(json.dumps(query).encode()))

    def token(self, jti: str) -> Document[Token] | None:
        """The token with this id, or None."""
        return _document(self._node.token(jti))

    def api_tokens(self) -> Document[ApiTokensPage]:
        """All API tokens, without any secret."""
        return Document(self._node.api_tokens())

    def secret_holder(self, sha256: str) -> Document[SecretHolder] | None:
        """The API token whose secret has this hash, or None."""
        return _document(self._node.secret_holder(sha256))

    def service_spec(self, name: str, version: int) -> Document[Spec] | None:
        """The declaration of a version of a service, or None if that version is not kept.

        Version 0 stands for the one that an `apply` is compared with, also of a job.
        """
        return _document(self._node.service_spec(name, version, self.scope))

    def projects(self, name: str | None = None) -> Document[views.ProjectViews]:
        """All projects, or the one with this name."""
        return Document(self._node.projects(name))

    def has_project(self, name: str) -> bool:
        """Whether there is such a project."""
        return self._node.has_project(name)

    def project_count(self) -> int:
        """The number of projects, `default` included."""
        return self._node.project_count()

    def owned_work(self, owner: str) -> Document[views.OwnedWork]:
        """The services and jobs that an owner has running, queued or scheduled."""
        return Document(self._node.owned_work(owner, self.scope))

    def member_access(
        self, name: str, fence: int | None, token: str, user: str | None
    ) -> Document[views.MemberAccess]:
        """Whether a token may enter a replica, or without a fence use a service's volumes."""
        return Document(self._node.member_access(name, fence, token, user, self.scope))

    def secrets(self) -> Document[views.SecretsPage]:
        """The secrets of services, without their values."""
        return Document(self._node.secrets(self.scope))

    def volumes(self) -> Document[views.VolumeList]:
        """The named volumes; their services' names are qualified in any scope."""
        return Document(self._node.volumes(self.scope))

    def routes(self) -> Document[views.RouteList]:
        """The routes; their services' names are qualified in any scope."""
        return Document(self._node.routes(self.scope))

    async def next_material_request(self) -> views.MaterialRequest:
        """Wait for a worker's next request for private material that it is entitled to."""
        return cast("views.MaterialRequest", await self._call(self._node.next_material_request))

    async def open_secret(self, name: str) -> str | None:
        """Return the value of a secret; None if there is none, or if it is not text."""
        response = await self._call(lambda ticket: self._node.open_secret(ticket, name, self.scope))
        return cast("str | None", response["text"])

    def expect_stream(self, node_id: int, number: int) -> int:
        """Return a new descriptor for the stream that the request `open_stream` will ask for."""
        return self._node.expect_stream(node_id, number)

    def send_material(self, request_id: int, content: bytes) -> None:
        """Respond to a request for material."""
        self._node.answer_material(request_id, content, None)

    def refuse_material(self, request_id: int, why: str) -> None:
        """Tell the worker why its request can't be met."""
        self._node.answer_material(request_id, b"", why)

    def ca(self) -> CaView:
        """The state of the CA and of its rotation."""
        return parse(Document[CaView](self._node.ca()))

    def ca_waiting(self) -> CaWaiting:
        """The servers, nodes and tokens that block the next stage of a CA rotation."""
        return parse(Document[CaWaiting](self._node.ca_waiting()))

    def token_nodes(self, jti: str, after: int, limit: int) -> Document[TokenNodesPage] | None:
        """A page of the node ids that a token admitted; None if there is no such token."""
        return _document(self._node.token_nodes(jti, after, limit))

    def node_count(self) -> int:
        """The number of nodes in the control state."""
        return self._node.node_count()

    def token_node(self, jti: str, key_hash: str) -> int | None:
        """The id that a token gave to the machine with this key; None if it admitted none."""
        return self._node.token_node(jti, key_hash)

    def value(self, key: str) -> Document[ValueDocument] | None:
        """The value of this key, or None."""
        return _document(self._node.value(key))

    def values(self, prefix: str, after: str, limit: int) -> Document[ValuesPage]:
        """A page of the values whose keys begin with `prefix`, after the key `after`."""
        return Document(self._node.values(prefix, after, limit))

    def events(
        self,
        after: int,
        limit: int,
        classes: Collection[EventClass] = (),
        *,
        before: int | None = None,
    ) -> Document[EventsPage]:
        """At most `limit` events above the revision `after`, oldest first.

        Args:
            after: only revisions above it.
            limit: maximum number of events.
            classes: only these classes; none for all.
            before: only revisions below it, and of those the newest.
        """
        query: EventsQuery = {
            "after": after,
            "before": before,
            "limit": limit,
            "classes": list(classes),
        }
        return Document(self._node.events(json.dumps(query).encode(), self.scope))

    def members(self) -> admin.MembersView:
        """The servers as this one knows them; the request `members` asks the leader."""
        return cast("admin.MembersView", json.loads(self._node.members()))

    def status(self) -> Document[Status]:
        """A summary of the cluster."""
        return Document(self._node.status(self.scope))

    def cluster_time_s(self) -> float:
        """The cluster's time in Unix seconds: what a majority of the servers' clocks agree on."""
        return self._node.cluster_time_ms() / 1000

    def metrics(self) -> Metrics:
        """Counters and gauges by name."""
        return cast("Metrics", json.loads(self._node.metrics()))

    def set_identity(self, certificate_pem: str, key_pem: str, ca_pem: str) -> None:
        """Replace the server certificate for new connections; open ones are not affected."""
        self._node.set_identity(certificate_pem, key_pem, ca_pem)

    def _release_at_exit(self) -> None:
        """Also stop the core of a program that has not closed it, so that no guest's call fails."""
        super()._release_at_exit()
        if not (self.is_stopped or self._wakeup.is_inherited or self._loop.is_running()):
            self._node.hand_over(_HAND_OVER_SECS)
            self._node.shutdown(_STOP_SECS)

    async def stop(self, timeout: float = _STOP_SECS) -> None:
        """Transfer the leadership, close port and sessions, flush the log and end the threads.

        Every call in flight is answered by then.

        Args:
            timeout: seconds to wait for the threads.

        Raises:
            ForkedProcess: this is a forked child; the parent's server goes on.
        """
        if self._progress.is_stopped:
            return
        self._wakeup.check()
        self._progress.is_stopped = True
        self._queue.flush()
        self._completions.close()
        self._progress.changed.set()
        try:
            await in_thread(self._node.hand_over, _HAND_OVER_SECS)
            await in_thread(self._node.shutdown, timeout)
        except asyncio.CancelledError:
            # Finish here, because a later `stop` would return immediately.
            self._node.shutdown(timeout)
            raise
        finally:
            self._detach()
            while completions := self._node.drain(DRAIN_MAX):
                self._completions.resolve(completions)
            self._completions.fail_pending()


def _document[T](content: bytes | None) -> Document[T] | None:
    return None if content is None else Document[T](content)

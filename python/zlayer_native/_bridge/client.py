"""The Rust client for asyncio: locks, values, nodes and watches on remote servers."""

import json
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, cast

from zlayer_native._bridge.blocking_calls import WAIT_MS
from zlayer_native._bridge.requests import Requests, encode_request
from zlayer_native._bridge.settling import once_settled
from zlayer_native._native import ClusterClient, DirectReads
from zlayer_native.errors import (
    NodeNotFound,
    NoLeader,
    NotSupported,
    RevisionMismatch,
    WorkerRemoved,
)
from zlayer_native.model.values import (
    NEW_READS,
    NEW_WRITES,
    KeyCondition,
    KeyValue,
    KeyWrite,
    LockCondition,
    StoredSnapshot,
    Transaction,
    Updated,
    ValueWrite,
    WatchPart,
)
from zlayer_native.model.views.locks import LockHolder
lazy from zlayer_native.model.coordination import LockLease
lazy from zlayer_native.model.generated.client import (
    ClientOptions,
    ClientRequest,
    ClientRequestListNodesFields,
    EventsNews,
    LockLookup,
    NodeDocuments,
    UnlistedLanes,
    WantedMaterial,
    Watched,
)
lazy from zlayer_native.model.generated.coordination import LockRequest, ValueRead, ValueUpdate
lazy from zlayer_native.model.generated.services import ServicesNews

#: In a client's calls, `NodeNotFound` can only mean the caller's own node.
_REMOVED = (
    "the cluster has removed this worker or client: start it with a new token, after deleting a"
    " worker's identity folder"
)


class Client(Requests):
    """Owns a `ClusterClient`, on one event loop."""

    def __init__(self, client: ClusterClient, cluster_id: str = "") -> None:
        super().__init__(client, "this client")
        self.cluster_id = cluster_id
        self._client = client

    @classmethod
    def start(cls, options: ClientOptions) -> Client:
        """Start a client with its own connection, which is opened by the first request.

        Raises:
            CoreError: a certificate, an address or an option can't be used.
        """
        return cls(ClusterClient.start(json.dumps(options).encode()), options["cluster_id"])

    async def _call(self, send: Callable[[int], None]) -> Any:
        try:
            return await super()._call(send)
        except NodeNotFound:
            raise WorkerRemoved(_REMOVED) from None

    async def acquire_lock(self, wanted: LockRequest) -> LockLease:
        """Acquire a lock; see `Coordination.acquire_lock`."""
        try:
            return await super().acquire_lock(wanted)
        except NodeNotFound:
            raise WorkerRemoved(_REMOVED) from None

    async def lock_holder(self, name: str) -> LockHolder | None:
        """Return the current holder of a lock, or None if the lock is free."""
        lookup = cast("LockLookup", await self._request({"get_lock": {"name": name}}))
        if not lookup["is_supported"]:
            raise NotSupported(
                "the server is too old to report a lock's holder: upgrade the servers to 0.5.0"
            )
        return None if lookup["holder"] is None else LockHolder(**lookup["holder"])

    async def _request(self, request: ClientRequest) -> object:
        payload = encode_request(request)
        try:
            return await self._call(
                lambda ticket: self._client.request(ticket, payload, self._timeout_ms)
            )
        except NoLeader as error:
            self._explain(error)
            raise

    async def _await_write[T](self, writing: Awaitable[T]) -> T:
        try:
            return await writing
        except NodeNotFound:
            raise WorkerRemoved(_REMOVED) from None
        except NoLeader as error:
            self._explain(error)
            raise

    def _explain(self, error: NoLeader) -> None:
        if self.timeout is not None:
            error.add_note(f"the timeout of the request was {self.timeout:g} s")
        if reason := self._client.last_error():
            error.add_note(f"the last try: {reason}")

    def direct_reads(self, loop_thread: int) -> DirectReads:
        """Return a shortcut for blocking reads, which waits at most 2 % of the timeout.

        If the shortcut gets no prompt answer, the caller repeats the read as an ordinary call.
        """
        limit_us = 1000 * WAIT_MS
        if self._timeout_ms is not None:
            limit_us = min(limit_us, 20 * self._timeout_ms)
        return self._client.direct_reads(limit_us, loop_thread)

    async def read_value(self, key: str, *, stale: bool) -> KeyValue | None:
        """Return a value; see `Coordination.read_value`."""
        try:
            values: list[KeyValue] = await self._call(
                lambda ticket: self._client.get_value(ticket, key, stale, self._timeout_ms)
            )
        except NoLeader as error:
            self._explain(error)
            raise
        return values[0] if values else None

    async def snapshot_values(self, prefix: str, *, stale: bool) -> StoredSnapshot:
        """Return all values of a prefix; see `Coordination.snapshot_values`."""
        snapshot = await self._request({"snapshot_values": {"prefix": prefix, "stale": stale}})
        return cast("StoredSnapshot", _supported(snapshot, "`snapshot`"))

    async def read(self, read: ValueRead, *, stale: bool) -> Any:
        """Carry out any read; see `Values.read`."""
        response = await self._request({"read_values": {"read": read, "stale": stale}})
        return _supported(response, NEW_READS, "0.7.0")

    async def update(
        self, update: ValueUpdate | Transaction, if_held: Sequence[LockCondition] = ()
    ) -> Updated:
        """Carry out a write that involves expiry or a counter; see `Values.update`."""
        updated = await self._await_write(super().update(update, if_held))
        return _supported(updated, NEW_WRITES, "0.7.0")

    def put_value(self, key: str, value: bytes, if_revision: int | None) -> Awaitable[int]:
        """Write a value; see `Coordination.put_value`."""
        return self._write((key, value, if_revision))

    async def put_values(self, values: Sequence[tuple[str, bytes]]) -> list[int]:
        """Write several values; see `Coordination.put_values`."""
        return await self._await_write(super().put_values(values))

    async def delete_value(
        self, key: str, if_revision: int | None, if_held: Sequence[LockCondition] = ()
    ) -> int:
        """Delete a key; see `Coordination.delete_value`."""
        while True:
            current = await self.read_value(key, stale=False)
            revision = 0 if current is None else current.revision
            expected = revision if if_revision is None else if_revision
            if current is None and not expected and not if_held:
                return 0
            try:
                await self.transact([(key, None, None)], [(key, expected)], if_held)
            except RevisionMismatch:
                if if_revision is not None:
                    raise
            else:
                return expected

    async def delete_prefix(self, prefix: str, if_held: Sequence[LockCondition] = ()) -> int:
        """Delete all keys of a prefix; see `Coordination.delete_prefix`."""
        return await self._write_if_supported((prefix, if_held), "`delete_prefix`")

    async def transact(
        self,
        writes: Sequence[KeyWrite],
        conditions: Sequence[KeyCondition],
        if_held: Sequence[LockCondition] = (),
    ) -> int:
        """Write several keys; see `Coordination.transact`."""
        write = ((writes, conditions, ()), if_held)
        if not if_held:
            return await self._write(write)
        return await self._write_if_supported(write, "a write under a lock")

    async def _write_if_supported(self, write: ValueWrite, feature: str) -> int:
        return _supported(await self._write(write), feature)

    def _write(self, write: ValueWrite) -> Awaitable[int]:
        # To a server, even a client's plain put is a transaction, which a new cluster refuses.
        written = once_settled(lambda: self._writes.write(write, self._timeout_ms), self._sleep)
        return self._await_write(written)

    async def next_changes(self, watch: int, prefix: str, seen: int) -> WatchPart:
        """Wait for changes; see `Coordination.next_changes`."""
        watched: Watched = {"values": {"prefix": prefix, "after": seen}}
        return WatchPart._make(cast("tuple[Any, ...]", await self._next(watch, watched)))

    async def next_events(self, watch: int, seen: int) -> EventsNews:
        """Wait for events after the revision `seen`; `watch` comes from `watch_numbers`."""
        return cast("EventsNews", await self._next(watch, {"events": {"after": seen}}))

    async def next_services(
        self, watch: int, names: Sequence[str], *, is_brief: bool = False
    ) -> ServicesNews:
        """Wait for changes of the named services, or of all; `watch` is as in `next_events`.

        A watch with `is_brief` only reads the current state, and is exempt from the watches' limit.
        """
        watched: Watched = {"services": {"names": list(names), "is_brief": is_brief}}
        return cast("ServicesNews", await self._next(watch, watched))

    async def _next(self, watch: int, watched: Watched) -> object:
        self._wakeup.check()
        payload = json.dumps(watched).encode()
        return await self._call(lambda ticket: self._client.next(ticket, watch, payload))

    async def next_servers(self, known: Sequence[str]) -> list[str]:
        """Wait until the list of servers differs from `known`; return it as `host:port`."""
        servers = await self._call(lambda ticket: self._client.next_servers(ticket, known))
        return cast("list[str]", servers)

    async def next_renewal(self) -> float:
        """Wait until the cluster asks for a certificate renewal; return the seconds allowed."""
        return float(await self._call(self._client.next_renewal)) / 1000

    def close_watch(self, watch: int) -> None:
        """End a watch; see `Coordination.close_watch`."""
        self._client.close_watch(watch)

    async def list_nodes(self, selector: str, after_id: int, *, stale: bool) -> NodeDocuments:
        """Return a page of the nodes that are selected, with ids above `after_id`."""
        request: ClientRequestListNodesFields = {
            "selector": selector,
            "after_id": after_id,
            "stale": stale,
        }
        return cast("NodeDocuments", await self._request({"list_nodes": request}))

    async def replica_material(self, fence: int, wanted: WantedMaterial) -> bytes:
        """Return private material of one of this worker's replicas, such as `{"secret": "db"}`.

        Raises:
            NotAssigned: the replica is not this worker's, or its service does not declare that
                material.
            InvalidRequest: the server can't produce it.
        """
        response = await self._request({"replica_material": {"fence": fence, "wanted": wanted}})
        return cast("tuple[bytes]", response)[0]

    async def unlisted_lanes(self, lanes: list[tuple[str, int]]) -> UnlistedLanes:
        """Return which of these lanes, given as job name and fence, no run lists any more."""
        return cast("UnlistedLanes", await self._request({"unlisted_lanes": {"lanes": lanes}}))

    def set_identity(self, certificate_pem: str, key_pem: str, ca_pem: str) -> None:
        """Use a new certificate from now on; calls in flight finish on the old connection."""
        self._client.set_identity(certificate_pem, key_pem, ca_pem)

    def set_servers(self, servers: Sequence[str]) -> None:
        """Replace the configured servers, starting with the next connection."""
        self._client.set_servers(encode_request(list(servers)))

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child, which can't use the client."""
        return self._wakeup.is_inherited

    def close(self) -> None:
        """Release the locks, and fail all pending calls. Does nothing in a forked child.

        This blocks while locks are being released; to avoid that, await `close_locks` first.
        """
        if self._completions.is_closed or self.is_inherited:
            return
        if self._claims.were_made:
            self._client.close_locks()
        self._completions.close()
        self._detach()
        self._client.stop()
        self._completions.fail_pending()


def _supported[T](response: T, feature: str, release: str = "0.6.0") -> T:
    """Return a response, unless the core reports that the server does not know the call."""
    if response is NotImplemented:
        raise NotSupported(f"the server is too old for {feature}: upgrade the servers to {release}")
    return response

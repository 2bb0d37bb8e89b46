"""The cluster API of a worker or a client: locks, elections, values, nodes and services."""

from collections.abc import AsyncGenerator, AsyncIterator, Sequence

from zlayer_native._bridge.client import Client
from zlayer_native._bridge.selector import Selector
from zlayer_native._public import public
from zlayer_native.library.coordinator import Coordinator
from zlayer_native.library.discovery.endpoints import Endpoint, follow_endpoints, read_endpoints
from zlayer_native.library.discovery.events import EventsCompacted, EventsPart, NodeEvent, follow
from zlayer_native.library.discovery.service_watch import ServiceState, follow_services
from zlayer_native.library.locks.election import Campaign, Leadership, election_lock
from zlayer_native.library.replicated.opener import ObjectOpener
from zlayer_native.library.values.kv import KV
from zlayer_native.library.values.lifetime import Lifetime
from zlayer_native.model.coordination import watch_numbers
from zlayer_native.model.generated.services import ServicesNews
from zlayer_native.model.scalars.arguments import Duration, checked_key, checked_text
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.model.views.nodes import Node


@public
class ClusterAccess(Coordinator, ObjectOpener):
    """Locks, elections, values, nodes and services, for a worker or a client.

    Belongs to one event loop. A call raises `NotGranted` if a required grant is missing; give
    grants with the token's `--allow` or with `zlayerd node grant`.

    Attributes:
        node_id: id of this worker or client.
        values: the replicated key-value store.
    """

    node_id: int
    values: KV

    def __init__(self, core: Client, node_id: int, lifetime: Lifetime) -> None:
        self._core = core
        self.node_id = node_id
        self.values = KV(core, lifetime)

    def _describe(self) -> str:
        return f"{self.node_id} {self._core.state}"

    def _coordination(self) -> Client:
        return self._core

    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[Leadership]:
        """Campaign, and yield a leadership each time that this process is elected.

        `async for term in client.elect("reports"): async with term: …  # term.fence`

        Only one process is the leader at a time. The campaign survives server outages of any
        length; leave the loop to stop.

        Args:
            name: name of the election; 1 to 256 bytes of text.
            ttl: how long the leadership stays held if this process dies; see `lock`.
        """
        return Campaign(self._core, name, ttl)

    async def lock_holder(self, name: str) -> LockHolder | None:
        """Return who holds a lock, or None if it is free. Does not join the lock's queue.

        The result can be out of date by the time it is used, so it is no substitute for the lock.
        The call needs the same grant as `lock`.
        """
        return await self._core.lock_holder(checked_key(name, "name"))

    async def election_leader(self, name: str) -> LockHolder | None:
        """Return who leads an election, or None if nobody does. Does not campaign."""
        return await self.lock_holder(election_lock(name))

    async def nodes(self, selector: str = "", *, stale: bool = False) -> list[Node]:
        """Return the nodes, sorted by id.

        Args:
            selector: such as `gpu=a100,zone in (eu-1,eu-2),!spot`; empty selects all.
            stale: return a server's local view immediately; it may lack the latest changes.

        Raises:
            ConfigError: the selector is not valid.
            NoLeader: there is no leader, and `stale` is not set.
        """
        return (await self._read(Selector(checked_text(selector, "selector")), stale=stale))[0]

    async def _read(self, selector: Selector, *, stale: bool) -> tuple[list[Node], int]:
        """Return all selected nodes, and the revision of the first page."""
        nodes: list[Node] = []
        revision: int | None = None
        after = 0
        while True:
            page = await self._core.list_nodes(str(selector), after, stale=stale)
            revision = page["revision"] if revision is None else revision
            if not page["items"]:
                return nodes, revision
            nodes += map(Node.of, page["items"])
            after = page["items"][-1]["id"]

    async def watch_nodes(
        self, selector: str = ""
    ) -> tuple[list[Node], AsyncIterator[NodeEvent | EventsCompacted]]:
        """Return the current nodes and a stream of their subsequent events, without a gap.

        A reader that was disconnected for too long gets one `EventsCompacted` in place of the
        dropped events, and should list the nodes again. Raises as `nodes`.
        """
        parsed = Selector(checked_text(selector, "selector"))
        nodes, revision = await self._read(parsed, stale=False)
        events = follow(
            self._events(revision),
            lambda node: parsed.matches(dict(node.labels)),
            [node.id for node in nodes],
        )
        return nodes, events

    def watch_services(self, *names: str) -> AsyncIterator[ServiceState]:
        """Yield the current state of each service and its replicas, then every change.

        `async for web in client.watch_services("web"): … # web.healthy[0].node, .ports["http"]`

        The watch survives a failover and yields no duplicates. Changes that arrive faster than they
        are read are merged into the latest state. A removed service has the phase `removed`.

        Args:
            names: names of the services, at most 100; none for all. A service that does not exist
                yet is reported once it is created.
        """
        return follow_services(self._services([checked_text(name, "names") for name in names]))

    async def endpoints(self, name: str, port: str | None = None) -> tuple[Endpoint, ...]:
        """Return the current endpoints of a service; `str()` of each is `host:port`.

        Args:
            name: name of the service.
            port: name of the port; may be left out if the service has only one.

        Raises:
            ServiceNotFound: the service does not exist.
            InvalidRequest: it has no such port, or has several and none was named.
            NoLeader: there has been no leader for 15 s, or for the object's `timeout`.
        """
        parts = self._services([checked_text(name, "name")], is_brief=True)
        return await read_endpoints(parts, name, port, self._core.timeout)

    def watch_endpoints(
        self, name: str, port: str | None = None
    ) -> AsyncIterator[tuple[Endpoint, ...]]:
        """Yield the current endpoints of a service, and again whenever they change.

        The watch survives a change of leader. A service that does not exist yet is reported once it
        is created; a removed one has no endpoints. Takes the arguments of `endpoints`.

        Raises:
            InvalidRequest: as `endpoints`.
        """
        return follow_endpoints(self._services([checked_text(name, "name")]), port)

    async def _services(
        self, names: Sequence[str], *, is_brief: bool = False
    ) -> AsyncGenerator[ServicesNews]:
        watch = next(watch_numbers)
        try:
            while True:
                yield await self._core.next_services(watch, names, is_brief=is_brief)
        finally:
            self._core.close_watch(watch)

    def end(self) -> None:
        """Release the locks, fail pending calls and detach from the loop. This may block."""
        self._core.close()

    async def _events(self, after: int) -> AsyncIterator[EventsPart]:
        watch = next(watch_numbers)
        try:
            while True:
                update = await self._core.next_events(watch, after)
                after = update["revision"]
                yield {"items": update["items"], "revision": after, "lost": update["lost"]}
        finally:
            self._core.close_watch(watch)

"""The interface of a running cluster, common to all modes."""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Mapping
from os import PathLike
from typing import TYPE_CHECKING, Any, ClassVar, TypeAlias

from zlayer_native._public import public
from zlayer_native.client.coordination.election import Leadership, election_lock
from zlayer_native.client.coordination.lock import Duration, Lock
from zlayer_native.client.remote.administration import Administration
from zlayer_native.client.replicated.opener import ObjectOpener
from zlayer_native.errors import ZLayerError
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.model.views.nodes import LeaderInfo
from zlayer_native.system.process_bound import ProcessBound

if TYPE_CHECKING:
    from zlayer_native.node.config import ClusterMode, Config

    #: The forms of configuration that `Cluster.open` accepts.
    Configured: TypeAlias = Config | ClusterMode | Mapping[str, Any] | str | PathLike[str]


class ClusterOpening(ProcessBound):
    """The result of `Cluster.open`. Use it once, with `async with` or `await`."""

    def __init__(self, begin: Callable[[], Coroutine[Any, Any, Cluster]]) -> None:
        self._begin: Callable[[], Coroutine[Any, Any, Cluster]] | None = begin
        self._process = 0
        self._cluster: Cluster | None = None

    def _describe(self) -> str:
        return "not used yet" if self._begin is not None else "used"

    def __await__(self) -> Generator[Any, None, Cluster]:
        """Open the cluster, to be stopped with `close`. Raises as `Cluster.open`."""
        return self._open().__await__()

    async def _open(self) -> Cluster:
        begin, self._begin = self._begin, None
        if begin is None:
            raise ZLayerError(
                "this `Cluster.open(…)` has already been used: call `open` again for a new one"
            )
        self._process = os.getpid()
        self._cluster = await begin()
        return self._cluster

    async def __aenter__(self) -> Cluster:
        return await self._open()

    async def __aexit__(self, *_: object) -> None:
        # A forked child that leaves the block must not close its parent's cluster.
        if self._cluster is not None and self._process == os.getpid():
            await self._cluster.close()


@public
class Cluster(Administration, ObjectOpener, ABC):
    """This process as a server of its cluster. It also has every method of `Connection`.

    It administers the cluster as a `RemoteConnection` with the scope `admin` does, and needs
    neither a token nor a port for that.

    Attributes:
        mode: `single-node`, `raft`, `static` or `worker-tier`.
        node_id: id of this process.
        projects: the projects.
        api_tokens: the tokens of the HTTP API.
        tokens: the join tokens.
        clients: the programs that have enrolled as clients.
        raft: the servers, and backups.
        ca: the CA, and certificates.
        routes: the routes of services.
    """

    mode: str
    node_id: int

    #: Set by the module `open`, which imports the modes' subclasses and so can't be imported here.
    opener: ClassVar[Callable[[Configured, bool], Coroutine[Any, Any, Cluster]]]

    def __repr__(self) -> str:
        return f"<Cluster {self._describe()}>"  # Hide the name of the mode's subclass.

    @staticmethod
    def open(config: Configured, *, serve_api: bool = False) -> ClusterOpening:
        """Run this process as a server of the cluster until the block exits.

        `async with Cluster.open("cluster.yaml") as cluster: …`

        Where a block is impractical, as in a notebook, use
        `cluster = await Cluster.open("cluster.yaml")`, and `await cluster.close()` at the end.

        The server follows the configuration as `zlayerd server` does, including the block
        `backups`. It logs a warning for each setting that it ignores.

        Args:
            config: the whole configuration, or the path of its file, which is read with
                `load_config`; or its `cluster` block alone: state is then kept below the default
                data directory. Either can be a dict in the file's form.
            serve_api: also serve the HTTP API on this event loop, for `zlayerd`, `connect`, the
                dashboard and Prometheus. It listens where the daemon's would: at `http.bind`, and
                at this server's `api_addr`. The admin secret is in `<data_dir>/admin.token`.

        Raises:
            ConfigError: the configuration is invalid; the message has a line for each problem. Or
                the HTTP API can't listen.
            NotSupported: `Cluster` is not available in this mode, or in the worker role.
            IdentityError: the CA's files, or the data directory, can't be used.
            CoreError: a port or the control log can't be used.
        """
        return ClusterOpening(lambda: Cluster.opener(config, serve_api))

    @abstractmethod
    def is_leader(self) -> bool:
        """Whether this process is currently the leader.

        Leadership can change before you act on the result. Protect work that must not be done twice
        with the `fence` of a lock or an election.

        Raises:
            Closed: the cluster was closed.
        """

    @abstractmethod
    def leader(self) -> LeaderInfo | None:
        """Return the leader known to this process, or None if there is none.

        Like `is_leader`, this reads local state, need not be awaited, and can raise `Closed`.
        """

    @abstractmethod
    async def wait_ready(self, timeout: float | None = None) -> None:
        """Wait until there is a leader and this process has caught up with it.

        Args:
            timeout: seconds; None waits indefinitely.

        Raises:
            NoLeader: the timeout expired; the message names the servers that do not answer.
        """

    @abstractmethod
    def lock(self, name: str, ttl: Duration = 30, wait: Duration | None = None) -> Lock:
        """Return a cluster-wide lock. If the lock is lost, the block that holds it is cancelled.

        `async with cluster.lock("migrate", ttl=30, wait=5) as lock: …  # lock.fence`

        Args:
            name: name of the lock; 1..256 bytes of printable ASCII.
            ttl: how long the lock stays held if this process dies; seconds, or text such as `30s`;
                from 1 s to 1 h.
            wait: how long to wait for the lock, in the same format as `ttl`; None waits
                indefinitely.
        """

    @abstractmethod
    async def lock_holder(self, name: str) -> LockHolder | None:
        """Return who holds a lock, or None if it is free. Does not join the lock's queue.

        The result can be out of date by the time it is used, so it is no substitute for the lock.
        """

    async def election_leader(self, name: str) -> LockHolder | None:
        """Return who leads an election, or None if nobody does. Does not campaign."""
        return await self.lock_holder(election_lock(name))

    @abstractmethod
    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[Leadership]:
        """Campaign, and yield a leadership each time that this process is elected.

        `async for term in cluster.elect("reports"): async with term: …  # term.fence`

        Only one process is the leader at a time. Campaigns again after a loss, or when the body
        finishes; leave the loop to stop. The body is cancelled when the leadership is lost. The
        loop ends when the program closes the cluster.

        Args:
            name: name of the election; 1..256 bytes of printable ASCII.
            ttl: how long the leadership stays held if this process dies; see `lock`.

        Raises:
            InvalidRequest: the name or the ttl is out of range.
            CoreStopped: the core stopped unexpectedly.
        """

    @abstractmethod
    async def close(self) -> None:
        """Release this process's locks, and shut down gracefully. Safe to call more than once."""

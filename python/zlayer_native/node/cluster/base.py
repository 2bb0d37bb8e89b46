"""The interface of a running cluster, common to all modes."""

import os
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Mapping
from os import PathLike
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

from zlayer_native._public import public
from zlayer_native.client.remote.administration import Administration
from zlayer_native.errors import ZLayerError
from zlayer_native.library.coordinator import Coordinator
from zlayer_native.library.locks.election import Leadership, election_lock
from zlayer_native.library.replicated.opener import ObjectOpener
from zlayer_native.model.scalars.arguments import Duration, request_timeout
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.system.process_bound import ProcessBound
lazy from zlayer_native.model.views.nodes import LeaderInfo
lazy from zlayer_native.node.config import ClusterMode, Config

#: The forms of configuration that `Cluster.open` accepts.
type Configured = Config | ClusterMode | Mapping[str, Any] | str | PathLike[str]


class OpenOptions(NamedTuple):
    """The arguments of `Cluster.open`."""

    config: Configured | None
    data_dir: str | PathLike[str] | None
    keys_file: Path | None
    peers: Mapping[int, str] | None
    node_id: int | None
    serve_api: bool
    timeout: float | None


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
class Cluster(Coordinator, Administration, ObjectOpener, ABC):
    """A server of a cluster, inside this program. It also has every method of `Connection`.

    It administers the cluster as a `RemoteConnection` with the scope `admin` does, and needs
    neither a token nor a port for that.

    Attributes:
        mode: `single-node`, `raft`, `static` or `worker-tier`.
        node_id: id of the server.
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
    opener: ClassVar[Callable[[OpenOptions], Coroutine[Any, Any, Cluster]]]

    def __repr__(self) -> str:
        return f"<Cluster {self._describe()}>"  # Hide the name of the mode's subclass.

    @staticmethod
    def open(
        config: Configured | None = None,
        *,
        data_dir: str | PathLike[str] | None = None,
        keys_file: str | PathLike[str] | None = None,
        peers: Mapping[int, str] | None = None,
        node_id: int | None = None,
        serve_api: bool = False,
        timeout: Duration | None = None,
    ) -> ClusterOpening:
        """Open a data folder. Any number of processes can do so, and share its locks and values.

        `async with Cluster.open(data_dir="data") as cluster: …`

        Without a block, use `cluster = await Cluster.open(…)`, and `await cluster.close()`.

        The first process runs the server, and later ones are its *guests*; all calls work in both.
        When the serving process ends, a guest takes over. After a fork, the object reconnects at
        its first use in the child.

        The server follows the configuration as `zlayerd server` does, including the block
        `backups`. It logs a warning for each setting that it ignores.

        Args:
            config: in place of `data_dir` and `peers`, the whole configuration, or the path of its
                file, which is read with `load_config`; or its `cluster` block alone: state is then
                kept below the default data directory. Either can be a dict in the file's form.
            data_dir: the folder; it is created if it is missing.
            keys_file: the cluster's keys, from `zlayerd init --save-keys`. Each of several peers
                needs them at its first start.
            peers: the id and the address of each machine, such as `{1: "10.0.0.1", 2: …}`. The
                servers use port 3671, unless an address is `host:port`. The port of the HTTP API
                is two below that.
            node_id: this machine's id in `peers`; by default that of the peer with its address.
            serve_api: also serve the HTTP API on this event loop, for `zlayerd`, `connect`, the
                dashboard and Prometheus. It listens where the daemon's would: at `http.bind`, and
                at this server's `api_addr`. The admin secret is in `<data_dir>/admin.token`.
            timeout: limit of each request for values and locks. By default, a request waits 5 s
                for a leader, and 10 s in a guest.

        Raises:
            ConfigError: the configuration is invalid, or contradicts that of the running server;
                the message has a line for each problem. Or the HTTP API can't listen.
            NotSupported: `Cluster` is not available in this mode, or in the worker role.
            IdentityError: the CA's files, or the data directory, can't be used.
            CoreError: a port or the control log can't be used; or the folder is in use by a
                process that takes no guests.
        """
        if config is None and data_dir is None:
            raise TypeError('expected a folder, as in `open(data_dir="data")`, or a configuration')
        if config is not None and (data_dir, peers, node_id) != (None, None, None):
            raise TypeError("expected either a configuration, or data_dir, peers and node_id")
        keys = None if keys_file is None else Path(keys_file).expanduser()
        limit = None if timeout is None else request_timeout(timeout)
        options = OpenOptions(config, data_dir, keys, peers, node_id, serve_api, limit)
        return ClusterOpening(lambda: Cluster.opener(options))

    @abstractmethod
    def is_leader(self) -> bool:
        """Whether this server is currently the leader. All processes of a folder get one answer.

        Leadership can change before you act on the result. Protect work that must not be done twice
        with the `fence` of a lock or an election.

        Raises:
            Closed: the cluster was closed.
        """

    @abstractmethod
    def leader(self) -> LeaderInfo | None:
        """Return the leader known to this process, or None if there is none.

        Like `is_leader`, this reads local state, is not awaited, and can raise `Closed`.
        """

    @abstractmethod
    async def wait_ready(self, timeout: Duration | None = None) -> None:
        """Wait until there is a leader and this process has caught up with it.

        Args:
            timeout: longest wait; None waits indefinitely.

        Raises:
            NoLeader: the timeout expired; the message names the servers that do not answer.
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
            name: name of the election; 1 to 256 bytes of text.
            ttl: how long the leadership stays held if this process dies; see `lock`.

        Raises:
            InvalidRequest: the name or the ttl is out of range.
            CoreStopped: the core stopped unexpectedly.
        """

    @abstractmethod
    async def close(self) -> None:
        """Release this process's locks, and leave the folder. Safe to call more than once.

        If this process serves the folder, a guest takes over; without one, the server stops.
        """

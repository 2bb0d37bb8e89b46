"""A started server, as each mode returns it."""

from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass

from zlayer_native._bridge.server import Server
lazy from zlayer_native.identity.authority import Authority
lazy from zlayer_native.identity.server_certificates import ServerCertificates


@dataclass(frozen=True, kw_only=True)
class RunningServer:
    """The core of a server, with its keys and the tasks of its mode.

    Attributes:
        mode: name of the mode.
        node_id: id of this server.
        core: the running core.
        load_certificates: returns `certificates`, which it may first have to load.
        exits: stops everything that runs, the core last.
        extra_metrics: returns counters and gauges to add to the core's, in the same form.
        keep_replicas_if: adds a condition. If one holds at the stop, this node's replicas keep
            running for the next process.
        need_node: if the server becomes a node only on demand, makes it one, and waits for that.
            Await it before any call other than those on locks and values.
    """

    mode: str
    node_id: int
    core: Server
    load_certificates: "Callable[[], ServerCertificates]"
    exits: AsyncExitStack
    extra_metrics: Callable[[], dict[str, float]] = dict
    keep_replicas_if: Callable[[Callable[[], bool]], None] = lambda _: None
    need_node: Callable[[], Awaitable[None]] | None = None

    @property
    def certificates(self) -> ServerCertificates:
        """The certificates of this server's ports."""
        return self.load_certificates()

    @property
    def authority(self) -> Authority:
        """The cluster's CA and token signer."""
        return self.certificates.authority

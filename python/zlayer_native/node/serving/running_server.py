"""A started server, as each mode returns it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass

from zlayer_native._bridge.server import Server
from zlayer_native.node.identity.authority import Authority
from zlayer_native.node.identity.server_certificates import ServerCertificates


@dataclass(frozen=True, kw_only=True)
class RunningServer:
    """The core of a server, with its keys and the tasks of its mode.

    Attributes:
        mode: name of the mode.
        node_id: id of this server.
        core: the running core.
        authority: the cluster's CA and token signer.
        certificates: the certificates of this server's ports.
        exits: stops everything that runs, the core last.
        extra_metrics: returns counters and gauges to add to the core's, in the same form.
        keep_replicas: call it before the stop to keep this node's replicas running afterwards.
    """

    mode: str
    node_id: int
    core: Server
    authority: Authority
    certificates: ServerCertificates
    exits: AsyncExitStack
    extra_metrics: Callable[[], dict[str, float]] = dict
    keep_replicas: Callable[[], None] = lambda: None

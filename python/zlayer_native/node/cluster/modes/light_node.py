"""Starts a single server that was opened with keywords, at first only for locks and values.

It becomes a node at the first other call, or at once if its folder has seen such a call before.
"""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable

from zlayer_native._bridge.server import Server
from zlayer_native.node.cluster.light_keys import LightKeys
from zlayer_native.node.cluster.modes.peer_options import SINGLE_NODE_ID, peer_options
from zlayer_native.node.cluster.server_runtime import start_core
from zlayer_native.node.config.default_config import DefaultConfig
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.system.files import presence
from zlayer_native.system.supervision import background_tasks
lazy from zlayer_native.node.cluster.own_node import start_own_node
lazy from zlayer_native.node.cluster.port_identity import PortIdentity

#: Seconds that calls wait for the node to be ready. Its checks of the machine can take longer.
_READY_SECS = 5.0
#: Seconds between checks of the node's state.
_POLL_SECS = 0.01


async def start_light_node(config: DefaultConfig) -> RunningServer:
    """Start the server; raises as `Cluster.open`."""
    keys = await LightKeys.open(config, SINGLE_NODE_ID)
    conditions: list[Callable[[], bool]] = []

    async def start_node(node_exits: contextlib.AsyncExitStack) -> None:
        certificates = keys.certificates(core)
        if (current := certificates.port_keys()) != keys.port_keys:
            core.set_identity(current.certificate_pem, current.key_pem, current.ca_pem)
        await start_own_node(
            node_exits,
            config,
            core,
            certificates.authority,
            PortIdentity(core, certificates.authority, certificates),
            address=config.advertise,
            is_alone=True,
            keep_replicas_if=conditions,
        )

    async with contextlib.AsyncExitStack() as exits:
        core = await start_core(peer_options(config, SINGLE_NODE_ID, keys.port_keys))
        exits.push_async_callback(core.stop)
        need_node = None
        if _has_nodes_or_work(core) or presence.lexists(config.data_dir / "services"):
            await start_node(exits)
        else:
            on_demand = _NodeOnDemand(core, start_node)
            exits.callback(on_demand.settled.set)  # Its task may be cancelled before it starts.
            await exits.enter_async_context(background_tasks(on_demand.run()))
            need_node = on_demand.need
        return RunningServer(
            mode="single-node",
            node_id=SINGLE_NODE_ID,
            core=core,
            load_certificates=lambda: keys.certificates(core),
            exits=exits.pop_all(),
            keep_replicas_if=conditions.append,
            need_node=need_node,
        )


def _has_nodes_or_work(core: Server) -> bool:
    projects = json.loads(core.projects())["items"]
    return bool(core.node_count()) or any(each["services"] or each["jobs"] for each in projects)


class _NodeOnDemand:
    """Starts the node when a call first needs it, and lets calls wait until it is ready."""

    def __init__(
        self, core: Server, start: Callable[[contextlib.AsyncExitStack], Awaitable[None]]
    ) -> None:
        self._core = core
        self._start = start
        self._needed = asyncio.Event()
        #: Set once the node is ready, or calls should not wait for it any longer.
        self.settled = asyncio.Event()

    async def need(self) -> None:
        self._core.check_open()
        self._needed.set()
        await self.settled.wait()

    async def run(self) -> None:
        """Run the node from when it is needed until cancelled."""
        async with contextlib.AsyncExitStack() as exits:
            exits.callback(self.settled.set)
            await self._needed.wait()
            await self._start(exits)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_READY_SECS):
                    while not self._is_ready():  # noqa: ASYNC110 - polled, as heartbeats wake nobody
                        await asyncio.sleep(_POLL_SECS)
            self.settled.set()
            await asyncio.Event().wait()

    def _is_ready(self) -> bool:
        if (content := self._core.node(self._core.node_id)) is None:
            return False
        node = json.loads(content)
        return node["state"] == "Ready" and bool(node["inventory"])

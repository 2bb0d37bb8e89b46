"""What operators change of nodes: cordons, drains, labels and names."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable, Mapping

from zlayer_native._bridge.commands import PlainCommand, SetDraining
from zlayer_native._bridge.server import Server
from zlayer_native.cluster.lock import owner
from zlayer_native.errors import PASSING, DrainTimeout, NodeNotFound

#: Seconds between two looks at a drain. Chosen: a replica takes longer to move.
_PERIOD_SECS = 0.2


async def cordon(core: Server, node_id: int, *, on: bool) -> None:
    """Keep new replicas from a node, or let them come again."""
    await _propose(core, {"type": "set_cordoned", "node_id": node_id, "cordoned": on})


async def drain(core: Server, node_id: int, *, force: bool = False, reason: str = "") -> None:
    """Begin to move what runs on a node to others."""
    command: SetDraining = {"type": "set_draining", "node_id": node_id, "draining": True}
    # Left out unless they are given: they are of feature level 2.
    if force:
        command["force"] = True
    if reason:
        command["reason"] = reason
    await _propose(core, command)


async def undrain(core: Server, node_id: int) -> None:
    """End the draining of a node."""
    await _propose(core, {"type": "set_draining", "node_id": node_id, "draining": False})


async def label(
    core: Server, node_id: int, labels: Mapping[str, str], unset: Iterable[str]
) -> None:
    """Set labels of a node, and remove those of some keys."""
    await _propose(
        core,
        {"type": "set_labels", "node_id": node_id, "set": dict(labels), "unset": [*unset]},
    )


async def rename(core: Server, node_id: int, name: str) -> None:
    """Change the name of a node or a client."""
    await _propose(core, {"type": "set_name", "node_id": node_id, "name": name})


async def wait_drained(core: Server, node_id: int, timeout: float | None) -> None:
    """Wait until no replica is left on a node.

    Raises:
        DrainTimeout: some were left after `timeout` seconds.
        NodeNotFound: the node was removed.
    """
    left, awaited = 0, "no server has answered"
    try:
        async with asyncio.timeout(timeout):
            while True:
                try:
                    await core.read_barrier()
                except PASSING as error:
                    awaited = str(error)
                else:
                    left = _replicas(core, node_id)
                    if not left:
                        return
                    awaited = f"{left} replicas are left; `services.list()` says what they wait for"
                await asyncio.sleep(_PERIOD_SECS)
    except TimeoutError:
        raise DrainTimeout(
            f"node {node_id} is not drained within {timeout:g} s, and goes on: {awaited}",
            replicas=left,
        ) from None


def _replicas(core: Server, node_id: int) -> int:
    content = core.node(node_id)
    if content is None:
        raise NodeNotFound(f"node {node_id} was removed", code="node_not_found")
    return int(json.loads(content)["replicas"])


async def _propose(core: Server, command: PlainCommand) -> None:
    await core.propose({"type": "by", "actor": owner(), "command": command})

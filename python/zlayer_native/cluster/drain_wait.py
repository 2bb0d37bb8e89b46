"""The wait for the end of a drain."""

from __future__ import annotations

import asyncio
import json

from zlayer_native._bridge.server import Server
from zlayer_native.errors import PASSING, DrainTimeout, NodeNotFound

#: Seconds between two looks at a drain. Chosen: a replica takes longer to move.
_PERIOD_SECS = 0.2


async def wait_drained(core: Server, node_id: int, timeout: float | None) -> None:
    """Wait until no replica is left on a node.

    Raises:
        DrainTimeout: some were left after `timeout` seconds.
        NodeNotFound: the node was removed.
    """
    left, name, awaited = 0, "", "no server has answered"
    try:
        async with asyncio.timeout(timeout):
            while True:
                try:
                    await core.read_barrier()
                except PASSING as error:
                    awaited = str(error)
                else:
                    name, left = _replicas(core, node_id)
                    if not left:
                        return
                    awaited = f"{left} replicas are left; see `services.list()` and `jobs.list()`"
                await asyncio.sleep(_PERIOD_SECS)
    except TimeoutError:
        raise DrainTimeout(
            f"node {name or node_id} was not drained within {timeout:g} s; the drain continues:"
            f" {awaited}",
            replicas=left,
        ) from None


def _replicas(core: Server, node_id: int) -> tuple[str, int]:
    """Return a node's name and its number of replicas."""
    content = core.node(node_id)
    if content is None:
        raise NodeNotFound(f"node {node_id} was removed", code="node_not_found")
    node = json.loads(content)
    return node["name"], node["replicas"]

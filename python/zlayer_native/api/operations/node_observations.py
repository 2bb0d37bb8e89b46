"""Fetches what only the leader knows about nodes: their sessions, and therefore their health."""

import asyncio
import contextlib
from collections.abc import Sequence

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.views import Node

#: Time limit for the leader's observations. It is short, so that listing nodes does not wait for a
#: dead leader.
_OBSERVE_SECS = 1.0


async def observe(core: Server, nodes: Sequence[Node]) -> bool:
    """Fill in the fields that only the leader observes; return whether any were filled in.

    They stay unknown while no leader responds. In mode `static` each server observes the others
    itself, and takes only the leader's verdicts on the nodes that both can reach.
    """
    unknown = [node["id"] for node in nodes if node["connected"] is None]
    if not unknown and not (nodes and all(node["role"] == "server" for node in nodes)):
        return False
    status = parse(core.status())
    if not unknown and status.get("leader") == status["node_id"]:
        return False
    ids = unknown or [node["id"] for node in nodes]
    if status.get("leader") is None:
        return False
    with contextlib.suppress(ZLayerError, TimeoutError):
        async with asyncio.timeout(_OBSERVE_SECS):
            observed = await core.admin_request({"observed": {"ids": ids}})
        for node in nodes:
            if (observation := observed.get(str(node["id"]))) is None:
                continue
            if unknown:
                node.update(observation)  # type: ignore[typeddict-item]
            elif node["connected"] and observation["connected"] and "verdict" in observation:
                node["verdict"] = observation["verdict"]
        return True
    return False

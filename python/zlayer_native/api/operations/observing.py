"""What only the leader knows of nodes: their sessions, and so their health."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.views import Node
from zlayer_native.system.time_limits import time_limit

#: Seconds for the leader to say what it observes. Chosen: a list does not wait for a dead one.
_OBSERVE_SECS = 1.0
#: Feature level from which every leader can say it. An older one refuses the question, which is
#: then asked again for all of that time.
_OBSERVE_LEVEL = 3


async def observe(core: Server, nodes: Sequence[Node]) -> bool:
    """Fill in what only the leader observes; return whether anything was.

    It stays unknown while no leader answers. In mode `static` each server observes the others
    itself, and takes only the leader's verdicts on those that both reach.
    """
    unknown = [node["id"] for node in nodes if node["connected"] is None]
    if not unknown and not (nodes and all(node["role"] == "server" for node in nodes)):
        return False
    status = parse(core.status())
    if not unknown and status.get("leader") == status["node_id"]:
        return False
    ids = unknown or [node["id"] for node in nodes]
    if status.get("leader") is None or status["feature_level"]["level"] < _OBSERVE_LEVEL:
        return False
    with contextlib.suppress(ZLayerError, TimeoutError):
        async with time_limit(_OBSERVE_SECS):
            observed = await core.admin_request({"observed": {"ids": ids}})
        for node in nodes:
            if (seen := observed.get(str(node["id"]))) is None:
                continue
            if unknown:
                node.update(seen)  # type: ignore[typeddict-item]
            elif node["connected"] and seen["connected"] and "verdict" in seen:
                node["verdict"] = seen["verdict"]
        return True
    return False

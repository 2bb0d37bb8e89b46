"""Handler of `/api/v1/cluster/nodes/{node_id}/checks`."""

import asyncio
from typing import Any, Literal, TypedDict

from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.operations.opening import open_stream
from zlayer_native.api.routes.nodes import node_id_of
from zlayer_native.api.security import access, actor
from zlayer_native.errors import NodeNotFound, ZLayerError

#: Seconds to wait for a node. The dashboard's requests time out after 20.
_CHECKS_SECS = 15.0
#: Maximum number of checks from a node, and maximum length of each text.
_CHECKS_MAX, _TEXT_MAX = 64, 4096


class NodeCheck(TypedDict):
    """The result of one check of a node's machine."""

    #: What was checked, such as `images` or `disk`.
    name: str
    #: `warning` stands for a limit of the machine that may be intended.
    status: Literal["ok", "warning", "failed"]
    detail: str
    #: A shell command that fixes it, to run as root on that machine; empty if there is none.
    fix: str


class NodeChecks(TypedDict):
    """What a node's machine can run, and what it lacks."""

    items: list[NodeCheck]
    #: Why the node could not be asked; null if it has answered.
    unavailable: str | None


class Checks(Handlers):
    """Handler of the checks of a node."""

    async def show(self, request: Request) -> Json[NodeChecks]:
        """Have a node check its machine, as `zlayerd doctor` does there.

        The node must be connected and run replicas. It caches the result for 10 seconds. The checks
        reveal the machine's paths and accounts, so a project's token gets an empty list.
        """
        node_id = node_id_of(request)
        if (document := access.core(request).node(node_id)) is None:
            raise NodeNotFound(f"there is no node {node_id}")
        if access.token(request).project is not None:
            return _unavailable("they need a token of the whole cluster")
        if not (inventory := parse(document)["inventory"]):
            return _unavailable("this node runs no replicas")
        try:
            async with asyncio.timeout(_CHECKS_SECS):
                with await open_stream(self._core, node_id, "checks", actor.name(request)) as node:
                    response, _ = await node.receive()
            items = [_sanitize_check(check) for check in response["checks"][:_CHECKS_MAX]]
        except TimeoutError:
            return _unavailable(f"the node has not finished them within {_CHECKS_SECS:g} s")
        except ZLayerError as error:
            return _unavailable(str(error))
        except KeyError, TypeError:
            return _unavailable("the node's answer is malformed")
        for item in items:
            is_usable = item["name"] == "images" and item["status"] == "ok"
            if is_usable and inventory.get("containers") != "images":
                item["status"] = "failed"
                item["detail"] = "they can run now, but not when the daemon started: restart it"
        return Json({"items": items, "unavailable": None})


def _unavailable(reason: str) -> Json[NodeChecks]:
    return Json({"items": [], "unavailable": reason})


def _sanitize_check(sent: dict[str, Any]) -> NodeCheck:
    name, detail, fix = (str(sent[key])[:_TEXT_MAX] for key in ("name", "detail", "fix"))
    status: Any = sent["status"] if sent["status"] in ("ok", "warning") else "failed"
    return {"name": name, "status": status, "detail": detail, "fix": fix}

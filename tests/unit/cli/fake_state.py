"""What a fake cluster knows: nodes, tokens and events as the core shows them."""

import queue
from collections.abc import Sequence
from typing import Any

from tests.unit.core_views import (
    event_view,
    health_view,
    node_view,
    server_view,
    status_view,
    token_view,
)
from tests.unit.model.services.fake_services import FakeServices
from zlayer_native._bridge.selector import Selector
from zlayer_native.errors import InvalidRequest, NodeNotFound, TokenNotFound


class FakeState:
    """The state, and the rules of the core that commands can notice."""

    def __init__(self) -> None:
        self.nodes: dict[int, dict[str, Any]] = {}
        self.tokens: dict[str, dict[str, Any]] = {}
        #: Ids of the nodes that a token admitted.
        self.admitted: dict[str, list[int]] = {}
        #: Singletons by the node that runs them.
        self.singletons: dict[int, str] = {}
        #: The replicas that any drain finds no place for.
        self.stranded: list[dict[str, Any]] = []
        self.unreported: list[int] = []
        self.services = FakeServices()
        self.events: list[dict[str, Any]] = []
        self.first_kept = 1
        self.revision = 0
        self.expiry_held = False
        self.feature_level: dict[str, Any] = {"level": 1, "held": False, "servers": []}
        self.clock: dict[str, Any] = {"time_ms": 0, "agreed": True, "servers": []}
        self.is_ready = True
        self.health = health_view()
        self.servers: dict[str, Any] = {
            "items": [server_view(1, None)],
            "leader": 1,
            "is_changing": False,
            "term": 3,
        }
        #: What was asked of the servers, but for who they are.
        self.asked: list[dict[str, Any]] = []
        self.refusal: Exception | None = None
        self.backup = b""
        #: The revisions that event streams came to wait behind.
        self.streams: queue.SimpleQueue[int] = queue.SimpleQueue()

    def add_node(self, node_id: int, name: str, state: str = "Ready", **fields: Any) -> None:
        self.nodes[node_id] = node_view(node_id, name, state, **fields)

    def add_token(self, jti: str, nodes: Sequence[int] = (), **fields: Any) -> None:
        self.tokens[jti] = token_view(jti, **{"use_count": len(nodes), **fields})
        self.admitted[jti] = list(nodes)

    def tokens_page(self, query: dict[str, Any]) -> dict[str, Any]:
        found = [
            token
            for jti, token in sorted(self.tokens.items())
            if jti > query.get("after", "") and jti.startswith(query["prefix"])
        ]
        return {"items": found[: query.get("limit")], "revision": self.revision}

    def add_event(self, kind: str = "joined", **fields: Any) -> int:
        self.revision += 1
        self.events.append(event_view(self.revision, kind, **fields))
        return self.revision

    def forget_below(self, revision: int) -> None:
        self.events = [event for event in self.events if event["revision"] >= revision]
        self.first_kept = revision

    def propose(self, command: dict[str, Any]) -> None:
        match command["type"]:
            case "by":
                self.propose(command["command"])
            case "create_token":
                fields = {key: value for key, value in command.items() if key != "type"}
                self.add_token(**fields)
            case "revoke_token":
                if command["jti"] not in self.tokens:
                    raise TokenNotFound("there is no such token", code="token_not_found")
                self.tokens[command["jti"]]["revoked"] = True
            case "remove_node":
                self._node(command["node_id"])
                if service := self.singletons.get(command["node_id"]):
                    why = f"{command['node_id']} runs {service}, a singleton: drain the node first"
                    raise InvalidRequest(why, code="invalid")
                del self.nodes[command["node_id"]]
            case "set_draining":
                node = self._node(command["node_id"])
                how = {key: command.get(key, False) for key in ("force", "keep_serving")}
                how["reason"] = command.get("reason", "")
                drain = {"by": "admin", "since_ms": node["since_ms"], **how}
                node.update(
                    draining=command["draining"], drain=drain if command["draining"] else None
                )
            case "set_cordoned":
                self._node(command["node_id"])["cordoned"] = command["cordoned"]
            case "set_labels":
                labels = self._node(command["node_id"])["labels"]
                labels.update(command["set"])
                for key in command["unset"]:
                    labels.pop(key, None)
            case "set_name":
                self._node(command["node_id"])["name"] = command["name"]
            case "set_grants":
                node = self._node(command["node_id"])
                kept = [grant for grant in node["grants"] if grant not in command["remove"]]
                node["grants"] = [*kept, *command["add"]]
            case "hold_feature_level":
                self.feature_level["held"] = command["held"]
            case unknown:
                raise AssertionError(unknown)

    def ask(self, request: dict[str, Any]) -> dict[str, Any] | None:
        """Records a request. Returns its response, or None to leave that to `FakeReads`."""
        if "health" in request:
            return self.health
        if "check_drain" in request:
            return {}
        if "preview_drain" in request:
            return {"items": self.stranded, "omitted": 0}
        if "volumes" in request:
            return {"found": [], "missing": []}
        if "members" not in request:
            self.asked.append(request)
        if self.refusal is not None:
            raise self.refusal
        return None

    def _node(self, node_id: int) -> dict[str, Any]:
        if node_id not in self.nodes:
            raise NodeNotFound(f"there is no node {node_id}", code="node_not_found")
        return self.nodes[node_id]

    def page(self, query: dict[str, Any]) -> dict[str, Any]:
        found = [
            node
            for node_id, node in sorted(self.nodes.items())
            if node_id > query["after_id"]
            and node["state"] in query.get("states", [node["state"]])
            and query["labels"].items() <= node["labels"].items()
            and Selector(query.get("selector", "")).matches(node["labels"])
        ]
        return {"items": found[: query["limit"]], "revision": self.revision}

    def status(self) -> dict[str, Any]:
        states = [node["state"] for node in self.nodes.values()]
        workers = {
            name: states.count(name)
            for name in ("Ready", "Suspect", "Unreachable", "Draining", "Left")
        }
        counts = {
            **workers,
            "total": len(states),
            "connected": sum(node["connected"] is True for node in self.nodes.values()),
        }
        return status_view(
            workers=counts,
            revision=self.revision,
            expiry_held=self.expiry_held,
            clock=self.clock,
            feature_level=self.feature_level,
        )

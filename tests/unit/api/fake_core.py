"""A core whose answers a test sets: what the API reads, and a list of what it proposes."""

import asyncio
import json
from pathlib import Path
from typing import Any

from tests.unit.api.fake_reads import FakeReads, as_json
from tests.unit.core_views import event_view, health_view, status_view
from tests.unit.model.services.fake_services import FakeServices


class FakeCore(FakeReads):
    """Follows `zlayer_native._bridge.server.Server`. Make it in a running loop."""

    def __init__(self) -> None:
        super().__init__()
        self.proposed: list[dict[str, Any]] = []
        #: Where uploads are stored; a test that uploads sets it.
        self.artifact_dir = Path("/nonexistent")
        #: Sessions by the hash of their one-time code.
        self.codes: dict[str, str] = {}
        self.asked: list[dict[str, Any]] = []
        self.backup = b"a backup"
        self.servers_view: dict[str, Any] = {
            "items": [],
            "is_changing": False,
            "leader": None,
            "term": 3,
        }
        self.refusal: Exception | None = None
        self.queries: list[dict[str, Any]] = []
        self.node_views: dict[int, dict[str, Any]] = {}
        self.token_views: dict[str, dict[str, Any]] = {}
        self.services = FakeServices()
        self.kept: list[dict[str, Any]] = []
        self.revision = 0
        self.first_kept = 1
        self.status_view = status_view()
        self.health_view = health_view()
        #: What the leader observes of nodes.
        self.observed: dict[int, dict[str, Any]] = {}
        self.metric_values: dict[str, float] = {"beats_total": 3}
        self._changed = asyncio.Event()

    # --- what a test does -----------------------------------------------------------------------

    def happen(self, kind: str = "joined", **fields: Any) -> int:
        """Appends an event; returns its revision."""
        self.revision += 1
        self.kept.append(event_view(self.revision, kind, **fields))
        self._changed.set()
        self._changed = asyncio.Event()
        return self.revision

    def forget(self, before: int) -> None:
        """Drops the events below revision `before`."""
        self.kept = [event for event in self.kept if event["revision"] >= before]
        self.first_kept = before

    # --- what the API does ----------------------------------------------------------------------

    async def propose(self, command: dict[str, Any]) -> dict[str, Any]:
        self.proposed.append(json.loads(json.dumps(command)))
        await asyncio.sleep(0)
        if self.refusal is not None:
            raise self.refusal
        is_lock = command["type"] == "acquire_lock"
        return {"type": "locked", "fence": 7} if is_lock else {"type": "done"}

    async def admin_request(self, request: dict[str, Any]) -> dict[str, Any]:
        self.asked.append(json.loads(json.dumps(request)))
        await asyncio.sleep(0)
        if self.refusal is not None:
            raise self.refusal
        if request.keys() & {"node_replicas", "node_loads"}:
            return {"items": []}
        if "health" in request:
            return json.loads(json.dumps(self.health_view))
        if "observed" in request:
            return {str(id_): self.observed[id_] for id_ in request["observed"]["ids"]}
        if "artifact" in request:
            name, verb = request["artifact"]["sha256"], request["artifact"]["verb"]
            path = self.artifact_dir / (f"{name}.0.upload" if verb == "reserve" else name)
            return {"size": 0, "path": str(path)}
        if "keep_code" in request:
            self.codes[request["keep_code"]["hash"]] = request["keep_code"]["session"]
        if "take_code" in request:
            return self.codes.pop(request["take_code"]["hash"], None)
        if "check_drain" in request:
            return {}
        if "preview_drain" in request:
            return {"items": [], "omitted": 0}
        if "renew_locks" in request:
            return {"gone": []}
        return await self._common_response(request)

    def nodes(self, query: dict[str, Any]) -> bytes:
        self.queries.append(query)
        return as_json({"items": list(self.node_views.values()), "revision": self.revision})

    def has_project(self, name: str) -> bool:
        return False

    def api_tokens(self) -> bytes:
        return as_json({"items": [], "revision": self.revision})

    def ca(self) -> dict[str, Any]:
        rotation = {"stage": "trust", "started_ms": 1}
        return {"rotation": rotation, "certificate": "", "is_taken": True}

    def ca_waiting(self) -> dict[str, Any]:
        return {"servers": [], "nodes": [], "tokens": []}

    def tokens(self, query: dict[str, Any]) -> bytes:
        self.queries.append(query)
        prefix = query.get("prefix", "")
        items = [view for jti, view in self.token_views.items() if jti.startswith(prefix)]
        return as_json({"items": items, "revision": self.revision})

    def token_nodes(self, jti: str, after: int, limit: int) -> bytes | None:
        if jti not in self.token_views:
            return None
        self.queries.append({"after": after, "limit": limit})
        return as_json({"items": [1000, 1001], "revision": self.revision})

    async def wait_revision(self, after: int, timeout: float) -> int:
        try:
            async with asyncio.timeout(timeout):
                while self.revision <= after:
                    await self._changed.wait()
        except TimeoutError:
            pass
        return self.revision

    def status(self) -> bytes:
        return as_json(self.status_view)

    def metrics(self) -> dict[str, float]:
        return self.metric_values

"""A core whose answers a test sets: what the API reads, and a list of what it proposes."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Collection
from pathlib import Path
from typing import Any

from tests.unit.api.fake_values import FakeValues
from tests.unit.core_views import event_view, health_view, status_view
from tests.unit.model.jobs.fake_jobs import is_about_jobs, job_answer
from tests.unit.model.services.fake_services import FakeServices
from zlayer_native.errors import CoreStopped, Refused


class FakeCore(FakeValues):
    """Follows `zlayer_native._bridge.server.Server`. Make it in a running loop."""

    project = "default"

    def __init__(self) -> None:
        super().__init__()
        self.failed: asyncio.Future[CoreStopped] = asyncio.get_running_loop().create_future()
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
        #: Pages of events that were read: (after, limit).
        self.pages: list[tuple[int, int]] = []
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

    def cluster_time_s(self) -> float:
        return time.time()

    def within(self, project: str | None) -> FakeCore:
        return self

    def project_count(self) -> int:
        return 1

    def service_spec(self, name: str, version: int) -> bytes | None:
        spec = self.services.specs.get(name, {}).get(version)
        return spec and json.dumps(spec).encode()

    def member_access(self, name: str, fence: int | None, token: str, user: str | None) -> bytes:
        return b'{"exists": true, "refusal": null, "lanes": []}'

    def owned_work(self, owner: str) -> bytes:
        return b'{"items": [], "total": 0}'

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
        if is_about_jobs(request):
            return job_answer(request)
        if "node_replicas" in request:
            return {"items": []}
        if "service_watch" in request:
            return self.services.news(request["service_watch"]["after"])
        if request.keys() & {"change_service", "services", "service", "read_logs"}:
            return self.services.ask(request)
        if "snapshot" in request:
            await asyncio.to_thread(Path(request["snapshot"]["path"]).write_bytes, self.backup)
        if "health" in request:
            return json.loads(json.dumps(self.health_view))
        if "transfer" in request:
            return {"leader": request["transfer"]["to"] or 3}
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
        if "artifacts" in request:
            return {"items": []}
        if "preview_drain" in request:
            return {"items": [], "omitted": 0}
        if "renew_locks" in request:
            return {"gone": []}
        return self.servers_view if "members" in request else {"type": "done"}

    def expect_stream(self, node_id: int, number: int) -> int:
        raise Refused("its worker is older than 0.2.0: upgrade it", code="older_worker")

    async def read_barrier(self) -> None:
        await self.admin_request({"barrier": {}})

    def members(self) -> dict[str, Any]:
        return {**self.servers_view, "is_changing": False}

    def nodes(self, query: dict[str, Any]) -> bytes:
        self.queries.append(query)
        return _bytes({"items": list(self.node_views.values()), "revision": self.revision})

    def node(self, node_id: int) -> bytes | None:
        view = self.node_views.get(node_id)
        return None if view is None else _bytes(view)

    def has_project(self, name: str) -> bool:
        return False

    def api_tokens(self) -> bytes:
        return _bytes({"items": [], "revision": self.revision})

    def ca(self) -> dict[str, Any]:
        rotation = {"stage": "trust", "started_ms": 1}
        return {"rotation": rotation, "certificate": "", "is_taken": True}

    def ca_waiting(self) -> dict[str, Any]:
        return {"servers": [], "nodes": [], "tokens": []}

    def tokens(self, query: dict[str, Any]) -> bytes:
        self.queries.append(query)
        prefix = query.get("prefix", "")
        items = [view for jti, view in self.token_views.items() if jti.startswith(prefix)]
        return _bytes({"items": items, "revision": self.revision})

    def token(self, jti: str) -> bytes | None:
        view = self.token_views.get(jti)
        return None if view is None else _bytes(view)

    def token_nodes(self, jti: str, after: int, limit: int) -> bytes | None:
        if jti not in self.token_views:
            return None
        self.queries.append({"after": after, "limit": limit})
        return _bytes({"items": [1000, 1001], "revision": self.revision})

    def events(
        self,
        after: int,
        limit: int,
        classes: Collection[str] = (),
        *,
        before: int | None = None,
    ) -> bytes:
        self.pages.append((after, limit))
        items = [
            event
            for event in self.kept
            if after < event["revision"] < (before or self.revision + 1)
            and (not classes or event["class"] in classes)
        ]
        items = items[:limit] if before is None else items[max(len(items) - limit, 0) :]
        return _bytes({"items": items, "revision": self.revision, "first_kept": self.first_kept})

    async def wait_revision(self, after: int, timeout: float) -> int:
        try:
            async with asyncio.timeout(timeout):
                while self.revision <= after:
                    await self._changed.wait()
        except TimeoutError:
            pass
        return self.revision

    def status(self) -> bytes:
        return _bytes(self.status_view)

    def metrics(self) -> dict[str, float]:
        return self.metric_values


def _bytes(document: object) -> bytes:
    return json.dumps(document).encode()

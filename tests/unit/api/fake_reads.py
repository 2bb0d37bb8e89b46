"""The part of a fake core that the tests of the API and of the command line share."""

import asyncio
import json
import time
from collections.abc import Collection
from pathlib import Path
from typing import Any, Self

from tests.unit.api.fake_values import FakeValues
from tests.unit.model.jobs.fake_jobs import is_about_jobs, job_answer
from tests.unit.model.services.fake_services import FakeServices
from zlayer_native.errors import CoreStopped, Refused


class FakeReads(FakeValues):
    """The reads of `zlayer_native._bridge.server.Server`. A subclass provides the data."""

    project = "default"
    node_views: dict[int, dict[str, Any]]
    token_views: dict[str, dict[str, Any]]
    servers_view: dict[str, Any]
    services: FakeServices
    #: The retained events.
    kept: list[dict[str, Any]]
    first_kept: int
    revision: int
    backup: bytes

    def __init__(self) -> None:
        super().__init__()
        self.failed: asyncio.Future[CoreStopped] = asyncio.get_running_loop().create_future()
        #: Pages of events that were read: (after, limit).
        self.pages: list[tuple[int, int]] = []

    async def admin_request(self, request: dict[str, Any]) -> dict[str, Any]:
        raise NotImplementedError

    async def _common_response(self, request: dict[str, Any]) -> dict[str, Any]:
        if is_about_jobs(request):
            return job_answer(request)
        if "service_watch" in request:
            return self.services.news(request["service_watch"]["after"])
        if request.keys() & {"change_service", "services", "service", "read_logs"}:
            return self.services.ask(request)
        if "snapshot" in request:
            await asyncio.to_thread(Path(request["snapshot"]["path"]).write_bytes, self.backup)
        if "transfer" in request:
            return {"leader": request["transfer"]["to"] or 3}
        if "artifacts" in request:
            return {"items": []}
        return self.servers_view if "members" in request else {"type": "done"}

    def cluster_time_s(self) -> float:
        return time.time()

    def within(self, project: str | None) -> Self:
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

    def expect_stream(self, node_id: int, number: int) -> int:
        raise Refused("its worker does not support streams", code="older_worker")

    async def read_barrier(self) -> None:
        await self.admin_request({"barrier": {}})

    def members(self) -> dict[str, Any]:
        return {**self.servers_view, "is_changing": False}

    def node(self, node_id: int) -> bytes | None:
        view = self.node_views.get(node_id)
        return None if view is None else as_json(view)

    def token(self, jti: str) -> bytes | None:
        view = self.token_views.get(jti)
        return None if view is None else as_json(view)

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
        return as_json({"items": items, "revision": self.revision, "first_kept": self.first_kept})


def as_json(document: object) -> bytes:
    return json.dumps(document).encode()

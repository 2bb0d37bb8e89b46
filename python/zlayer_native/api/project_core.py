"""The core as one project sees it. Names are qualified on the way in, and local on the way out."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable
from typing import Any, cast

from pydantic_core import to_json

from zlayer_native._bridge.documents import Document
from zlayer_native._bridge.generated.views import NodesQuery
from zlayer_native._bridge.server import Server
from zlayer_native.config.projects import DEFAULT, local_name, localized, project_of, qualify
from zlayer_native.errors import ArtifactError

#: The field of each request that names a service or job.
_NAMED_BY = {"change_service": "name", "service": "name", "job": "name", "read_logs": "service"}
#: Requests that are about no project's work.
_NEUTRAL = frozenset({"barrier", "observed", "open_stream"})
#: Fields of answers that hold what users wrote.
_VERBATIM = frozenset({"spec", "records", "stored"})


def core_of(core: Server, project: str | None) -> Server:
    """Return the core as a project sees it; for None, the core itself."""
    return core if project is None else cast("Server", ProjectCore(core, project))


class ProjectCore:
    """Stands in for a `Server`. A request that it does not know how to limit is an error.

    Attributes:
        project: name of the project.
    """

    def __init__(self, core: Server, project: str) -> None:
        self._core, self.project = core, project

    def __getattr__(self, name: str) -> Any:
        return getattr(self._core, name)

    async def admin_request(self, request: dict[str, Any]) -> Any:
        """Send a request within the project."""
        ((kind, asked),) = request.items()
        if field := _NAMED_BY.get(kind):
            asked = {**asked, field: qualify(self.project, asked[field])}
        elif kind in ("services", "jobs"):
            after = qualify(self.project, asked.get("after", ""))
            asked = {**asked, "after": after, "project": self.project}
        elif kind in ("health", "queue", "usage"):
            asked = {**asked, "project": self.project}
        elif kind == "service_watch":
            asked = {**asked, "names": [qualify(self.project, name) for name in asked["names"]]}
        elif kind == "artifact":
            await self._check_artifact(asked)
        elif kind not in {*_NEUTRAL, "artifacts"}:
            raise NotImplementedError(f"the request {kind} is not limited to a project")
        limited: Any = {kind: asked}
        answer: Any = await self._core.admin_request(limited)
        if kind == "service_watch":
            answer["changes"] = [one for one in answer["changes"] if self._is_own(one["service"])]
        elif kind == "artifacts":
            for item in answer["items"]:
                item["services"] = [*filter(self._is_own, item["services"])]
            answer["items"] = [item for item in answer["items"] if item["services"]]
        return self._local(answer)

    async def open_secret(self, name: str) -> str | None:
        """As in `Server`."""
        return await self._core.open_secret(qualify(self.project, name))

    def service_spec(self, name: str, version: int) -> Document[Any] | None:
        """As in `Server`."""
        return self._core.service_spec(qualify(self.project, name), version)

    def events(self, *arguments: Any, **options: Any) -> Document[Any]:
        """The project's events, and those of nodes."""
        page = self._core.events(*arguments, **options, project=self.project)
        return Document(to_json(self._local(json.loads(page))))

    def nodes(self, query: NodesQuery) -> Document[Any]:
        """As in `Server`; of others that hold devices, only the project is named."""
        page = json.loads(self._core.nodes(query))
        self._name_holders(page["items"])
        return Document(to_json(page))

    def node(self, node_id: int) -> Document[Any] | None:
        """As `nodes`, for one."""
        if (document := self._core.node(node_id)) is None:
            return None
        self._name_holders([node := json.loads(document)])
        return Document(to_json(node))

    def status(self) -> Document[Any]:
        """As in `Server`, with holders as in `nodes`."""
        status = json.loads(self._core.status())
        if gpus := status.get("gpus"):
            held: Counter[str] = Counter()
            for name, share in gpus["held"].items():
                held[self._holder(name)] += share
            gpus["held"] = held
        return Document(to_json(status))

    def _name_holders(self, nodes: Iterable[Any]) -> None:
        for use in (use for node in nodes for use in node.get("devices_in_use", ())):
            use["holder"] = self._holder(use["holder"])
        for node in nodes:
            for key in node.keys() & {"pinned_services", "volumes_in_use"}:
                node[key] = [*dict.fromkeys(map(self._holder, node[key]))]

    def _holder(self, name: str) -> str:
        return local_name(name) if self._is_own(name) else f"project {project_of(name)}"

    async def _check_artifact(self, asked: dict[str, Any]) -> None:
        """Let another project's artifact look like one that nobody has."""
        if self.project == DEFAULT or asked["verb"] not in ("find", "fetch"):
            return
        await self._core.read_barrier()
        if not self._core.has_artifact(self.project, asked["sha256"]):
            why = f"project {self.project} has no artifact {asked['sha256']}"
            raise ArtifactError(why, reason="missing")

    def _is_own(self, qualified: str) -> bool:
        return project_of(qualified) == self.project

    def _local(self, value: Any) -> Any:
        if isinstance(value, str):
            return localized(self.project, value)
        if isinstance(value, list):
            return [self._local(one) for one in value]
        if isinstance(value, dict):
            return {k: one if k in _VERBATIM else self._local(one) for k, one in value.items()}
        return value

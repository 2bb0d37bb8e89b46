"""The backend that reaches a cluster through the core in this process."""

# ruff: noqa: D102 - see ClusterBackend

import asyncio
import contextlib
import json
import shutil
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Iterator,
    Mapping,
    Sequence,
)
from typing import Any, BinaryIO, cast

from zlayer_native._bridge.server import Server
from zlayer_native.api.operations.applications import ApplicationOperations
from zlayer_native.api.operations.artifacts import ArtifactOperations
from zlayer_native.api.operations.feeds import services_of_core, watch_core_events
from zlayer_native.api.operations.jobs import JobOperations, read_job
from zlayer_native.api.operations.listing import page_of
from zlayer_native.api.operations.node_observations import observe
from zlayer_native.api.operations.nodes import NodeOperations, check_drain
from zlayer_native.api.operations.opening import open_stream
from zlayer_native.api.operations.output import run_parts, service_parts
from zlayer_native.api.operations.secrets import SecretOperations
from zlayer_native.api.operations.services import ServiceOperations
from zlayer_native.api.operations.volumes import VolumeOperations
from zlayer_native.client.following.read_backend import Kind
from zlayer_native.client.inside.usage import measure
from zlayer_native.errors import ArtifactError, NodeNotFound, Refused
from zlayer_native.library.discovery.events import EventsPart
from zlayer_native.library.locks.acquisitions import owner
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_declaration_of
from zlayer_native.model.scalars.arguments import checked_text
from zlayer_native.model.services import declaration_of
from zlayer_native.model.streams.stream import Stream
from zlayer_native.model.text import text
lazy from zlayer_native.identity.secret_key import SecretKey
lazy from zlayer_native.model.applications.submission import Submission
lazy from zlayer_native.model.generated.spec import VersionNote
lazy from zlayer_native.model.packing.packing import NO_SHA256, Contents, Packed


class LocalBackend:
    """A `ClusterBackend` for the in-process core.

    Args:
        core: the core.
        key: needed by the operations on secrets.
        prepare: awaited before each request.
    """

    least_secs = 0.0

    def __init__(
        self,
        core: Server,
        key: SecretKey | None = None,
        prepare: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._core = core if prepare is None else core.after(prepare)
        self._key, self._prepare = cast("SecretKey", key), prepare

    @property
    def state(self) -> str:
        return self._core.state

    @property
    def volumes(self) -> VolumeOperations:
        return VolumeOperations(self._core, owner())

    @property
    def applications(self) -> ApplicationOperations:
        return ApplicationOperations(self._core, owner())

    async def now(self) -> float:
        return self._core.cluster_time_s()

    def note(self, text: str) -> None:
        pass

    async def show(self, kind: Kind, name: str, **query: Any) -> Any:
        if kind == "jobs":
            query.pop("max_lanes", None)
            job = await read_job(self._core, name, **query)
            return {**job, "spec": job_declaration_of(name, job["spec"])}
        why = query.get("why", False)
        service = await self._core.admin_request({"service": {"name": name, "why": why}})
        return {**service, "spec": declaration_of(name, service["wanted"], service["spec"])}

    async def listing(
        self, kind: Kind, after: str, limit: int, *, all_projects: bool = False
    ) -> Sequence[Any]:
        if all_projects and not after:
            await self._core.read_barrier()  # This server may not have applied a new project yet.
        page = await page_of(self._core, kind, after, limit, all_projects=all_projects)
        return [*page["items"]]

    def everywhere(self) -> LocalBackend:
        # The scope is already as wide as possible: the whole cluster, or the token's project.
        return self

    def locate(self, *names: str) -> tuple[LocalBackend, Sequence[str]]:
        return self, [checked_text(name, "name") for name in names]

    def advising(self) -> contextlib.nullcontext[None]:
        return contextlib.nullcontext()

    async def apply(
        self,
        declared: Any,
        dry_run: bool,
        if_revision: int | None,
        note: VersionNote | None = None,
        *,
        force: bool = False,
        only: str | None = None,
        submission: Submission | None = None,
    ) -> Any:
        kind = JobOperations if isinstance(declared, Job) else ServiceOperations
        operations = kind(
            self._core,
            owner(),
            declared.name,
            dry_run,
            if_revision,
            force=force,
            submission=submission,
        )
        if isinstance(operations, JobOperations):
            return await operations.apply(declared, note, only)
        return await operations.apply(declared, note)

    async def change(self, kind: Kind, name: str, verb: str, **body: Any) -> Any:
        body.pop("force", None)  # The project `default` needs none.
        if kind == "jobs":
            job = JobOperations(
                self._core, owner(), name, if_revision=body.pop("if_revision", None)
            )
            return await getattr(job, verb)(**body)
        service = ServiceOperations(self._core, owner(), name, body.pop("dry_run", False))
        if not body:
            return await service.change(cast("Any", verb))
        return await getattr(service, verb.replace("rollback", "roll_back"))(**body)

    def output(self, kind: Kind, name: str, query: Mapping[str, Any]) -> AsyncGenerator[Any]:
        if kind == "jobs":
            return run_parts(self._core, name, cast("Any", query))
        return service_parts(self._core, name, **query)

    def service_news(self, names: Sequence[str]) -> AsyncGenerator[Any]:
        return services_of_core(self._core, names)

    async def open_stream(self, node_id: int, kind: str, replica: str) -> Stream:
        return await open_stream(self._core, node_id, kind, owner(), replica)

    async def queue(self, **query: Any) -> Any:
        request: Any = {"queue": query}
        return await self._core.admin_request(request)

    async def accounting(self, since_ms: int) -> Any:
        return await self._core.admin_request({"usage": {"since_ms": since_ms}})

    async def usage(self, names: Sequence[str], *, all_projects: bool = False) -> Sequence[Any]:
        return await measure(self, names, all_projects=all_projects)

    async def admit(self, contents: Contents) -> None:
        try:
            await ArtifactOperations(self._core, NO_SHA256).offer(contents.size)
        except ArtifactError as error:
            if error.reason == "too_large":
                largest = contents.largest(text.size)
                raise ArtifactError(f"{error}; {largest}", reason=error.reason) from None

    async def store(
        self, packed: Packed, on_progress: Callable[[int], None] = lambda _: None
    ) -> bool:
        artifact = ArtifactOperations(self._core, packed.sha256)
        if await artifact.offer(packed.size):
            return False
        await artifact.store(packed.size, _read_in_thread(packed.chunks()))
        on_progress(packed.size)
        return True

    async def download(self, sha256: str, file: BinaryIO) -> None:
        with (await ArtifactOperations(self._core, sha256).file()).open("rb") as stored:
            await asyncio.to_thread(shutil.copyfileobj, stored, file)

    async def note_fetched(self, name: str, run: int) -> None:
        await self.change("jobs", name, "fetched", run=run)

    async def secrets(self, *, all_projects: bool = False) -> Sequence[Any]:
        secrets = SecretOperations(self._core, self._key, owner())
        return await secrets.summaries(all_projects=all_projects)

    async def put_secret(self, name: str, value: bytes | None, *, for_job: bool = False) -> Any:
        secrets = SecretOperations(self._core, self._key, owner())
        if value is None:
            return await secrets.remove(name)
        return await secrets.put(name, value, for_job=for_job)

    async def put_secrets(self, values: Mapping[str, bytes]) -> Any:
        return await SecretOperations(self._core, self._key, owner()).put_many(values)

    async def health(self) -> Any:
        return await self._core.admin_request({"health": {}})

    async def node(self, node_id: int) -> Any:
        await self._core.read_barrier()
        if (content := self._core.node(node_id)) is None:
            raise NodeNotFound(f"node {node_id} was removed", code="node_not_found")
        return dict(json.loads(content))

    async def nodes(self, selector: str, after: int, limit: int, *, stale: bool) -> Any:
        if self._prepare is not None:
            await self._prepare()
        # Reading a page takes milliseconds, so yield to other tasks before each one.
        await (asyncio.sleep(0) if stale or after else self._core.read_barrier())
        if stale:
            self._core.check_open()
        page = json.loads(
            self._core.nodes({"after_id": after, "limit": limit, "selector": selector})
        )
        if not stale:
            await observe(self._core, page["items"])
        return dict(page)

    async def find_node(self, wanted: str, *, or_client: bool = False) -> int:
        matches: list[int] = []
        after = 0
        while page := (await self.nodes("", after, 1000, stale=False))["items"]:
            matches += (node["id"] for node in page if wanted in (str(node["id"]), node["name"]))
            after = page[-1]["id"]
        if not matches:
            raise NodeNotFound(f"there is no node {wanted}", code="node_not_found")
        if matches[1:]:
            raise Refused(f"{len(matches)} nodes are named {wanted}: give the id", code="ambiguous")
        return matches[0]

    async def change_node(self, node_id: int, verb: str, **body: Any) -> None:
        if body.get("draining"):
            await check_drain(self._core, node_id)
        await getattr(NodeOperations(self._core, owner()), verb)(node_id, **body)

    async def preview_drain(self, **query: Any) -> Any:
        request: Any = {"preview_drain": query}
        return await self._core.admin_request(request)

    async def events(self, after: int, limit: int) -> Any:
        await self._core.read_barrier()
        return dict(json.loads(self._core.events(after, limit)))

    def event_news(self, after: int) -> AsyncGenerator[EventsPart]:
        return watch_core_events(self._core, after)


async def _read_in_thread(chunks: Iterator[bytes]) -> AsyncIterator[bytes]:
    while chunk := await asyncio.to_thread(next, chunks, b""):
        yield chunk

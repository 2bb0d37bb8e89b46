"""Handlers of `/api/v1/artifacts`: the files that hold the programs of services."""

from collections.abc import AsyncIterator
from typing import Annotated, TypedDict

from starlette.requests import Request
from starlette.responses import FileResponse

from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.operations.artifacts import ArtifactOperations
from zlayer_native.api.security import access
from zlayer_native.model.generated.admin import ArtifactsInUse
from zlayer_native.model.scalars.projects import DEFAULT
from zlayer_native.model.workload.artifact import SHA256

#: An upload restarts the body's time limit after this many bytes, so it needs about 35 kbit/s.
_PROGRESS_BYTES = 64 << 10


class ArtifactOffer(parsing.Body):
    """An artifact that the caller wants to upload."""

    #: Its size in bytes.
    size: Annotated[int, fields.Whole(0, 2**53 - 1)]


class ArtifactStored(TypedDict):
    """Whether the cluster has an artifact."""

    sha256: str
    size: int
    #: True if a majority of the servers have it on disk; false if it must be uploaded.
    is_stored: bool


class ArtifactContent(FileResponse):
    """Response with the bytes of an artifact."""

    media_type = "application/octet-stream"
    chunk_size = 1 << 20


class Artifacts:
    """Handlers of the artifacts that the servers store. Any server accepts these requests."""

    async def index(self, request: Request) -> Json[ArtifactsInUse]:
        """List the stored artifacts that retained service versions use."""
        await access.core(request).read_barrier()
        return Json(await access.core(request).admin_request({"artifacts": {}}))

    async def offer(self, request: Request, body: ArtifactOffer) -> Json[ArtifactStored]:
        """Check whether an artifact must be uploaded.

        This request fails if the upload would be rejected for its size or because a disk is full.
        """
        artifact = self._artifact(request)
        is_stored = await artifact.offer(body.size)
        return Json({"sha256": artifact.sha256, "size": body.size, "is_stored": is_stored})

    async def upload(self, request: Request) -> Json[ArtifactStored]:
        """Upload an artifact. The body is the file; `Content-Length` is required.

        The request returns once a majority of the servers have the artifact on disk. The artifact
        is deleted after `artifacts.keep_unused` unless a service uses it.
        """
        artifact = self._artifact(request)
        if "content-length" not in request.headers:
            raise Problem(400, "length_required", "an upload needs a Content-Length header")
        size = int(request.headers["content-length"])
        await artifact.store(size, _body(request))
        if (project := access.project(request)) != DEFAULT:
            await access.core(request).propose(
                {"type": "note_upload", "project": project, "sha256": artifact.sha256}
            )
        return Json({"sha256": artifact.sha256, "size": size, "is_stored": True})

    async def download(self, request: Request) -> ArtifactContent:
        """Download an artifact."""
        path = await self._artifact(request).file()
        return ArtifactContent(path, media_type=ArtifactContent.media_type)

    def _artifact(self, request: Request) -> ArtifactOperations:
        sha256 = request.path_params["sha256"]
        if not SHA256.fullmatch(sha256):
            reason = "an artifact is named by its SHA-256: 64 lower-case hexadecimal digits"
            raise Problem(404, "artifact_missing", reason)
        return ArtifactOperations(access.core(request), sha256)


async def _body(request: Request) -> AsyncIterator[bytes]:
    """Yield the body, and report progress so that the listener does not time it out."""
    note_progress = request.scope["state"].get("note_progress")
    unreported = 0
    async for chunk in request.stream():
        unreported += len(chunk)
        if note_progress and unreported >= _PROGRESS_BYTES:
            note_progress()
            unreported = 0
        yield chunk

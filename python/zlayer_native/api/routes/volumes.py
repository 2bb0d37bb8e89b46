"""Handlers of `/api/v1/volumes`."""

from __future__ import annotations

from typing import TypedDict

from starlette.requests import Request

from zlayer_native.api import access, actor, fields, parsing
from zlayer_native.api.answers import Json
from zlayer_native.api.handlers import Handlers
from zlayer_native.operations.volumes import VolumeOperations, VolumeRemoved, VolumeSummary


class VolumesParameters(parsing.Parameters):
    """What to find out about volumes."""

    #: Ask the workers for paths and sizes, for up to 15 seconds.
    sizes: fields.Switch = False


class VolumeRemoval(parsing.Parameters):
    """How to remove a volume."""

    #: Remove it even if its node can't be reached, or its slot would then start without the data.
    force: fields.Switch = False


class VolumesAnswer(TypedDict):
    """Named volumes, sorted by service, slot and name."""

    items: list[VolumeSummary]


class Volumes(Handlers):
    """Handlers that list, show and remove named volumes."""

    async def index(self, request: Request, query: VolumesParameters) -> Json[VolumesAnswer]:
        """List named volumes; without a project, all that the token may see."""
        operations = self._operations(request)
        items = await operations.summaries(access.named(request))
        if query.sizes:
            await operations.measure(items)
        return Json({"items": items})

    async def show(self, request: Request) -> Json[VolumeSummary]:
        """Get a volume, named `SERVICE.SLOT.VOLUME`, with its path and size."""
        operations = self._operations(request)
        found = await operations.find(access.project(request), request.path_params["volume"])
        await operations.measure([found])
        return Json(found)

    async def remove(self, request: Request, query: VolumeRemoval) -> Json[VolumeRemoved]:
        """Delete a volume and its data. Fails with `volume_in_use` while a replica has it."""
        project, name = access.project(request), request.path_params["volume"]
        return Json(await self._operations(request).remove(project, name, force=query.force))

    def _operations(self, request: Request) -> VolumeOperations:
        return VolumeOperations(self._core, actor.name(request))

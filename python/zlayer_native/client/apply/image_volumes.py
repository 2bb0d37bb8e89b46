"""Checks the volumes that workers make for an image's `VOLUME`, which no file declares.

The cluster compares only declared volumes, so it does not notice that a new service takes over such
a volume, or that a renamed service leaves one behind.
"""

import contextlib
import re
from collections.abc import Collection, Sequence

from zlayer_native.client.apply.apply_backend import ApplyBackend
from zlayer_native.client.apply.parts import Part
from zlayer_native.client.following.read_backend import find_service
from zlayer_native.errors import InvalidRequest, ZLayerError
lazy from zlayer_native.client.generated.documents import VolumeSummary

#: The start of the name of each such volume, as in the core.
_PREFIX = "image--"


async def check_image_takeovers(
    backend: ApplyBackend, parts: Sequence[Part], accepted: Collection[str]
) -> None:
    """Raise `InvalidRequest` if a new service would get the volume of a removed namesake."""
    new = {part.name: part for part in parts if _has_image(part) and part.current is None}
    for volume in await _image_volumes(backend, new, accepted):
        part = new[volume["service"]]
        is_declared = volume["volume"] in part.workload.volumes
        if not is_declared and not await _was_in_application(backend, part):
            problem = f"volume {volume['name']} exists, and may hold another application's data"
            raise _refusal(part, volume, f"{problem}: to start empty, rename the service")


async def check_image_renames(
    backend: ApplyBackend,
    departed: Collection[str],
    parts: Sequence[Part],
    accepted: Collection[str],
) -> None:
    """Raise `InvalidRequest` if a new service has the image of a `departed` one with a volume."""
    if not departed:
        return
    new = [
        part for part in parts if _has_image(part) and not await find_service(backend, part.name)
    ]
    for volume in await _image_volumes(backend, departed if new else (), accepted):
        old = await find_service(backend, volume["service"])
        image = _repository(old["spec"].get("image") if old else None)
        for part in (part for part in new if _repository(part.workload.image) == image):
            problem = f"it would start empty, and the data would stay behind in {volume['name']}"
            raise _refusal(part, volume, f"{problem}: to keep the data, keep the service's name")


def _has_image(part: Part) -> bool:
    return part.kind == "services" and bool(part.workload.image)


def _repository(image: str | None) -> str:
    """Return the name of an image without its tag and digest."""
    return re.sub(r"(:[^/@]*)?(@.*)?$", "", image or "", count=1)


async def _image_volumes(
    backend: ApplyBackend, services: Collection[str], accepted: Collection[str]
) -> list[VolumeSummary]:
    """Return the image volumes of these services, except those in `accepted`."""
    if not services:
        return []
    # A caller without a project gets the list of all projects, but `show` looks only in its own.
    listed = (await backend.volumes.listing(sizes=False))["items"]
    names = {
        (item["service"], item["volume"]): item["name"]
        for item in listed
        if item["service"] in services and item["volume"].startswith(_PREFIX)
        if item["volume"] not in accepted
    }
    volumes = []
    for name in names.values():
        with contextlib.suppress(ZLayerError):
            volumes.append(await backend.volumes.show(name))
    return volumes


async def _was_in_application(backend: ApplyBackend, part: Part) -> bool:
    """Whether a kept release of the part's application has a service of that name."""
    if app := (part.note or {}).get("application"):
        with contextlib.suppress(ZLayerError):  # The application may be new.
            releases = (await backend.applications.show(app))["releases"]
            return any(old["name"] == part.name for release in releases for old in release["parts"])
    return False


def _refusal(part: Part, volume: VolumeSummary, problem: str) -> InvalidRequest:
    consent = f"If that is intended, apply once with --accept-volume {volume['volume']}"
    return InvalidRequest(f"{part.name}: {problem}. {consent}", code="invalid")

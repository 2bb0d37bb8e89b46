"""An apply neither takes over nor leaves behind the volume of an image's `VOLUME` unasked."""

from types import SimpleNamespace
from typing import Any

import pytest

from zlayer_native.client.apply.image_volumes import check_image_renames, check_image_takeovers
from zlayer_native.client.apply.parts import Part, of_one
from zlayer_native.errors import InvalidRequest, ServiceNotFound
from zlayer_native.model.services import Service

VOLUME = {"name": "db.0.image--data", "service": "db", "volume": "image--data"}


def cluster(*services: str) -> Any:
    """A backend with the volume, whose application `shop` once had the service `db`."""

    async def listing(*, sizes: bool) -> Any:
        return {"items": [VOLUME]}

    async def volume(name: str) -> Any:
        return VOLUME

    async def application(name: str) -> Any:
        return {"releases": [{"parts": [{"name": "db"}]}] if name == "shop" else []}

    async def show(kind: str, name: str) -> Any:
        if name not in services:
            raise ServiceNotFound(name, code="service_not_found")
        return {"name": name, "spec": {"image": "example.test:5000/postgres:17"}}

    return SimpleNamespace(
        show=show,
        volumes=SimpleNamespace(listing=listing, show=volume),
        applications=SimpleNamespace(show=application),
    )


def parts(name: str, image: str = "postgres:18", app: str = "") -> list[Part]:
    part = of_one({"name": name, "image": f"example.test:5000/{image}"}, Service)
    part.note = {"application": app}
    return [part]


async def test_a_namesake_gets_the_volume_only_with_consent_or_in_its_application() -> None:
    for app in ("", "wiki"):
        with pytest.raises(InvalidRequest, match="--accept-volume image--data"):
            await check_image_takeovers(cluster(), parts("db", app=app), ())
    await check_image_takeovers(cluster(), parts("db"), ["image--data"])
    await check_image_takeovers(cluster(), parts("db", app="shop"), ())
    await check_image_takeovers(cluster(), parts("other"), ())


async def test_a_renamed_service_starts_empty_only_with_consent() -> None:
    with pytest.raises(InvalidRequest, match=r"stay behind in db\.0\.image--data"):
        await check_image_renames(cluster("db"), ["db"], parts("store"), ())
    await check_image_renames(cluster("db"), ["db"], parts("store"), ["image--data"])
    await check_image_renames(cluster("db"), ["db"], parts("cache", "redis:8"), ())
    await check_image_renames(cluster("db", "store"), ["db"], parts("store"), ())

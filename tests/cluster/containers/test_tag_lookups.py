"""An apply looks up each image tag once, and different tags at the same time."""

import json
import os
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.containers.registry import busybox
from tests.cluster.containers.rig import MARKS, Rig
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = MARKS

#: Lists each look-up in `asked`, and holds it until the file `respond` exists.
_PODMAN = """#!/bin/sh
case "$*" in *"manifest inspect 127."*)
  echo "$*" >>{folder}/asked
  until [ -e {folder}/respond ]; do sleep 0.05; done;;
esac
exec {podman} "$@"
"""


class SlowRegistry:
    """Stands between the only worker and its registry."""

    def __init__(self, folder: Path) -> None:
        self._asked, self._respond = folder / "asked", folder / "respond"

    def hold(self) -> None:
        self._asked.write_text("")
        self._respond.unlink(missing_ok=True)

    def respond(self) -> None:
        self._respond.touch()

    def lookups(self) -> int:
        return len(self._asked.read_text().splitlines())

    def wait_for_lookups(self, count: int) -> None:
        eventually(lambda: self.lookups() >= count, within=PATIENCE, what=f"{count} look-ups")


@pytest.fixture(scope="module")
def podman_folder(rig: Rig, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("podman")
    (folder / "podman").write_text(_PODMAN.format(folder=folder, podman=shutil.which("podman")))
    (folder / "podman").chmod(0o755)
    rig.start("worker", prefix=("env", f"PATH={folder}:{os.environ['PATH']}"))
    return folder


@pytest.fixture
def registry(podman_folder: Path) -> Iterator[SlowRegistry]:
    (slow := SlowRegistry(podman_folder)).hold()
    yield slow
    slow.respond()


@pytest.mark.parametrize("way", ["files", "release", "http"])
def test_two_tags_of_three_services_take_two_concurrent_lookups(
    rig: Rig, registry: SlowRegistry, tmp_path: Path, way: str
) -> None:
    images = [rig.image, rig.image, rig.registry.push("box:2", busybox())]
    services = [
        {"name": f"{way}-{index}", "image": image, "exec": ["true"], "replicas": 0}
        for index, image in enumerate(images)
    ]
    for service in services:
        (tmp_path / f"{service['name']}.json").write_text(json.dumps(service))

    def apply() -> None:
        if way == "http":
            path, body = "/api/v1/applications/http/releases", {"declarations": services}
            rig.server.client.post(path, json=body, timeout=PATIENCE).raise_for_status()
        else:
            rig.api.apply(tmp_path, app=way if way == "release" else None)

    with ThreadPoolExecutor(1) as pool:
        applied = pool.submit(apply)
        registry.wait_for_lookups(2)
        registry.respond()
        applied.result()
    assert registry.lookups() == 2


def test_a_request_that_waited_for_the_registry_does_not_overwrite_a_later_one(
    rig: Rig, registry: SlowRegistry
) -> None:
    with ThreadPoolExecutor(1) as pool:
        slow = pool.submit(rig.put, "services", "web", image=rig.image, exec=["true"], replicas=0)
        registry.wait_for_lookups(1)
        rig.declare("services", "web", "exec sleep 600", replicas=0)
        registry.respond()
        assert (slow.result().status_code, slow.result().json()["code"]) == (409, "superseded")
    assert rig.api.services.get("web").declared.image is None

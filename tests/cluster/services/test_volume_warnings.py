"""An apply warns of the volumes that it leaves unused, and its commands carry the data over."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.inside.caller import Caller
from tests.harness import cluster
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def caller(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Caller]:
    with cluster(tmp_path_factory.mktemp("cluster")) as running, Caller(running) as found:
        running.start_worker("worker", running.token())
        running.wait_placeable("worker", within=PATIENCE)
        yield found


def write(folder: Path, **volumes_by_service: dict[str, Any]) -> Path:
    """Writes one file with a service for each keyword."""
    keys = {"exec": ["sleep", "600"], "update": {"healthy_for": "0s"}}
    services = ({"name": name, "volumes": own, **keys} for name, own in volumes_by_service.items())
    (file := folder / "app.yaml").write_text("\n---\n".join(map(json.dumps, services)))
    return file


def apply(caller: Caller, file: Path, *options: str) -> str:
    """Applies a file, and returns the warnings."""
    code, _, warnings = caller.cli("apply", "-f", file, *options)
    assert code == 0, warnings
    return warnings


def commands_in(warnings: str) -> list[str]:
    return re.findall(r"`zlayerd (volume (?:export|import) [^`]*)`", warnings)


@pytest.mark.parametrize(
    ("old", "new", "volume", "options"),
    [
        ("db", "postgres", "data", ("--app", "pruned", "--prune")),
        ("cache", "redis", "data", ("--app", "unpruned")),
        ("queue", "rabbit", "data", ()),
        ("search", "search", "index", ()),
    ],
)
def test_the_commands_carry_the_data_over_as_printed(
    caller: Caller, tmp_path: Path, old: str, new: str, volume: str, options: tuple[str, ...]
) -> None:
    apply(caller, write(tmp_path, **{old: {"data": {}}}), *options, "--wait")
    caller.sh(old, 'echo order-17 >"$VOLUME_DATA/rows"')
    renamed = write(tmp_path, **{new: {volume: {}}})
    planned = apply(caller, renamed, *options, "--dry-run")
    warnings = apply(caller, renamed, *options, "--wait")
    assert f"volume {new}.0.{volume} starts empty" in warnings
    assert commands_in(planned) == commands_in(warnings)
    for command in commands_in(warnings):
        caller.shown(*shlex.split(command), cwd=tmp_path)
    caller.api.services.wait(new, PATIENCE)
    assert caller.sh(new, f'cat "$VOLUME_{volume.upper()}/rows"') == "order-17\n"
    assert "starts empty" not in apply(caller, renamed, *options)


def test_python_gets_the_warning_of_a_release_in_the_notes(caller: Caller, tmp_path: Path) -> None:
    caller.api.apply(write(tmp_path, mail={"data": {}}), app="mail", wait=True, timeout=PATIENCE)
    (applied,) = caller.api.apply(write(tmp_path, mail={}), app="mail", dry_run=True)
    assert sum("volume mail.0.data is left unused" in note for note in applied.notes) == 1


def test_a_shared_volume_that_loses_all_users_is_named_once(caller: Caller, tmp_path: Path) -> None:
    media = {"media": {"shared": True}}
    apply(caller, write(tmp_path, web=media, thumbnails=media), "--wait")
    assert "unused" not in apply(caller, write(tmp_path, web={}, thumbnails=media), "--dry-run")
    for option in ("--dry-run", "--wait"):
        warnings = apply(caller, write(tmp_path, web={}, thumbnails={}), option)
        assert warnings.count("volume media is left unused") == 1, option


def test_a_volume_that_gives_its_path_to_another_is_named(caller: Caller, tmp_path: Path) -> None:
    def mount(**paths: str) -> str:
        volumes = {name: {"at": path} for name, path in paths.items()}
        service = {"name": "wiki", "exec": ["true"], "sandbox": True, "replicas": 0}
        (file := tmp_path / "wiki.yaml").write_text(json.dumps(service | {"volumes": volumes}))
        return apply(caller, file)

    mount(data="/old")
    assert "its data is in" not in mount(data="/pages")
    warnings = mount(data="/cache", data2="/pages")
    assert "/pages gets volume data2, but its data is in volume data" in warnings


def test_a_shared_volume_that_passes_to_other_services_is_named(
    caller: Caller, tmp_path: Path
) -> None:
    def mount(**volumes: str) -> str:
        keys = {"exec": ["true"], "sandbox": True, "replicas": 0}
        services = (
            {"name": name, "volumes": {volume: {"at": "/data", "shared": True}}, **keys}
            for name, volume in volumes.items()
        )
        (file := tmp_path / "blog.yaml").write_text("\n---\n".join(map(json.dumps, services)))
        return apply(caller, file)

    mount(blog="files")
    assert "its data is in" not in mount(album="files", blog="files")
    warnings = mount(album="files", blog="files-2")
    assert "/data gets volume files-2, but its data is in volume files, which album" in warnings


def test_a_service_that_returns_to_its_volume_is_told_its_host_name(
    caller: Caller, tmp_path: Path
) -> None:
    options = ("--app", "orders", "--prune")
    apply(caller, write(tmp_path, broker={"data": {}}), *options, "--wait")
    apply(caller, write(tmp_path, placeholder={}), *options, "--wait")
    file = write(tmp_path, broker={"data": {}})
    assert "host name" not in apply(caller, file, *options, "--dry-run")
    service = json.loads(file.read_text()) | {"sandbox": True, "network": "shop"}
    for keys, hostname in (({"hostname": "mq"}, "mq"), ({}, "the default")):
        file.write_text(json.dumps(service | keys))
        warnings = apply(caller, file, *options, "--dry-run")
        assert f"its host name is {hostname}, and volume broker.0.data" in warnings


def test_the_commands_work_when_a_volume_becomes_shared_and_its_service_stops_slowly(
    caller: Caller, tmp_path: Path
) -> None:
    apply(caller, write(tmp_path, store={"rows": {}}), "--wait")
    caller.sh("store", 'echo order-17 >"$VOLUME_ROWS/table"')
    file = write(tmp_path, store={"rows": {"shared": True}})
    slow = {"exec": ["sh", "-c", "trap '' TERM; sleep 600"], "stop": {"timeout": "2s"}}
    file.write_text(json.dumps(json.loads(file.read_text()) | slow))
    for command in commands_in(apply(caller, file, "--wait")):
        caller.shown(*shlex.split(command), cwd=tmp_path)
    caller.api.services.wait("store", PATIENCE)
    assert caller.sh("store", 'cat "$VOLUME_ROWS/table"') == "order-17\n"

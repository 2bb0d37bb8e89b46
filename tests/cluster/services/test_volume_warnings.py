"""An apply gives no program other data unasked, and names the data that it leaves unused."""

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


def refusal(caller: Caller, file: Path, *options: str) -> str:
    code, _, error = caller.cli("apply", "-f", file, *options)
    assert code == 1, error
    return " ".join(error.split())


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
    before = {service.name: service.version for service in caller.api.services.list()}
    assert f"--accept-volume {volume}" in refusal(caller, renamed, *options)
    assert {service.name: service.version for service in caller.api.services.list()} == before
    planned = apply(caller, renamed, *options, "--accept-volume", volume, "--dry-run")
    warnings = apply(caller, renamed, *options, "--accept-volume", volume, "--wait")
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


def test_only_files_of_one_folder_or_one_apply_share_a_volume_unasked(
    caller: Caller, tmp_path: Path
) -> None:
    def site(name: str, volume: str = "pages") -> Path:
        (folder := tmp_path / name).mkdir()
        return write(folder, **{name: {volume: {"shared": True}}})

    blog, wiki = site("blog"), site("wiki")
    apply(caller, blog)
    assert "the shared volume pages is used by blog" in refusal(caller, wiki)
    (beside := blog.with_name("backup.yaml")).write_text(blog.read_text().replace("blog", "backup"))
    caller.api.services.apply(beside)
    apply(caller, wiki, "-f", str(blog), "--dry-run")
    apply(caller, site("left", "new"), "-f", str(site("right", "new")))
    apply(caller, wiki, "--accept-volume", "pages")
    apply(caller, wiki)


@pytest.mark.parametrize(("name", "volume"), [("diary", {}), ("album", {"shared": True})])
def test_an_unused_volume_returns_unasked_only_to_the_file_that_had_it(
    caller: Caller, tmp_path: Path, name: str, volume: dict[str, bool]
) -> None:
    own = write(tmp_path, **{name: {name: volume}})
    apply(caller, own, "--wait")
    caller.shown("service", "rm", name, "--yes", "--wait")
    (other := tmp_path / "other.yaml").write_text(own.read_text())
    assert "already exists" in refusal(caller, other)
    apply(caller, own)


def test_other_storage_takes_the_path_of_a_volume_only_with_consent(
    caller: Caller, tmp_path: Path
) -> None:
    def declare(**volumes: dict[str, Any]) -> Path:
        service = {"name": "notes", "exec": ["true"], "sandbox": True, "replicas": 0}
        (file := tmp_path / "notes.yaml").write_text(json.dumps(service | {"volumes": volumes}))
        return file

    apply(caller, declare(data={"host": "/srv/notes", "at": "/pages"}))
    error = refusal(
        caller, declare(data={"host": "/srv/notes", "at": "/old"}, new={"at": "/pages"})
    )
    assert "volume new would take the place of the node's /srv/notes" in error


def test_a_volume_returns_to_its_service_only_under_the_same_host_name(
    caller: Caller, tmp_path: Path
) -> None:
    options = ("--app", "orders", "--prune")
    apply(caller, write(tmp_path, broker={"data": {}}), *options, "--wait")
    apply(caller, write(tmp_path, placeholder={}), *options, "--wait")
    file = write(tmp_path, broker={"data": {}})
    apply(caller, file, *options, "--dry-run")
    renamed = json.loads(file.read_text()) | {"sandbox": True, "network": "shop", "hostname": "mq"}
    file.write_text(json.dumps(renamed))
    assert "volume broker.0.data already exists" in refusal(caller, file, *options)


def test_the_commands_work_when_a_volume_becomes_shared_and_its_service_stops_slowly(
    caller: Caller, tmp_path: Path
) -> None:
    apply(caller, write(tmp_path, store={"rows": {}}), "--wait")
    caller.sh("store", 'echo order-17 >"$VOLUME_ROWS/table"')
    file = write(tmp_path, store={"rows": {"shared": True}})
    slow = {"exec": ["sh", "-c", "trap '' TERM; sleep 600"], "stop": {"timeout": "2s"}}
    file.write_text(json.dumps(json.loads(file.read_text()) | slow))
    for command in commands_in(apply(caller, file, "--accept-volume", "rows", "--wait")):
        caller.shown(*shlex.split(command), cwd=tmp_path)
    caller.api.services.wait("store", PATIENCE)
    assert caller.sh("store", 'cat "$VOLUME_ROWS/table"') == "order-17\n"

"""Checks before an artifact is uploaded: the list of files, warnings and the size limit."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.folders import matching
from zlayer_native.pytest_plugin.cluster import TemporaryCluster

pytestmark = pytest.mark.cluster


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(settings={"artifacts.max_size": "1MiB"}) as running:
        yield running


@pytest.fixture
def app(tmp_path: Path) -> Path:
    (tmp_path / "app/empty").mkdir(parents=True)
    for name, text in {"a.sh": "a\r\n", ".zlayerignore": "*.log", "a.log": "", "b\n": ""}.items():
        (tmp_path / "app" / name).write_text(text)
    for kind in ("service", "job"):
        declared = {"name": f"a-{kind}", "kind": kind, "artifact": "app", "exec": ["true"]}
        (tmp_path / kind).write_text(json.dumps(declared))
    return tmp_path / "app"


def arguments(verb: str, app: Path, *options: str) -> list[str]:
    if verb == "run":
        return ["run", *options, "--artifact", str(app), "true"]
    return [verb, "apply", *options, "-f", str(app.with_name(verb))]


@pytest.mark.parametrize("verb", ["service", "job", "run"])
def test_a_dry_run_lists_the_files_and_changes_nothing(
    cluster: TemporaryCluster, app: Path, verb: str
) -> None:
    lines = cluster.zlayerd(*arguments(verb, app, "--dry-run")).splitlines()
    assert f"would send {app} (4 entries" in lines[0]
    files = [["5B", ".zlayerignore"], ["3B", "a.sh"], ["0B", "b\\n"], ["0B", "empty/"]]
    assert [line.split() for line in lines[1:5]] == files
    assert not matching(cluster.folder, "**/artifacts/*")
    assert not cluster.zlayerd("service" if verb == "service" else "job", "ls", "-o", "name")


def test_a_json_dry_run_has_the_files_and_warnings(cluster: TemporaryCluster, app: Path) -> None:
    printed = cluster.zlayerd(*arguments("service", app, "--dry-run", "-o", "json"))
    artifact = json.loads(printed)["items"][0]["artifact"]
    assert artifact["files"][1] == {"path": "a.sh", "size": 3}
    assert "fail on Linux: a.sh;" in artifact["warnings"][0]


@pytest.mark.parametrize("verb", ["service", "job", "run"])
def test_a_credential_is_refused_before_the_upload(
    cluster: TemporaryCluster, app: Path, verb: str
) -> None:
    (app / ".env").write_text("A=1")
    with pytest.raises(subprocess.CalledProcessError) as raised:
        cluster.zlayerd(*arguments(verb, app))
    assert "credentials: .env" in raised.value.stderr
    assert not matching(cluster.folder, "**/artifacts/*")


@pytest.mark.parametrize("verb", ["service", "run"])
def test_an_oversized_artifact_is_refused_unread_and_its_largest_file_is_named(
    cluster: TemporaryCluster, app: Path, verb: str
) -> None:
    os.truncate(app / "a.sh", 1 << 40)
    with pytest.raises(subprocess.CalledProcessError) as raised:
        cluster.zlayerd(*arguments(verb, app))
    assert f"max_size allows 1048576; largest in {app}: a.sh (1.0TiB)" in raised.value.stderr


def test_an_unchanged_apply_uploads_a_lost_artifact_again(
    cluster: TemporaryCluster, app: Path
) -> None:
    apply = ("apply", "-f", str(app.with_name("service")))
    cluster.zlayerd(*apply)
    (stored,) = (cluster.folder / "server/artifacts").glob("[0-9a-f]" * 64)
    stored.unlink()
    assert "a-service: unchanged" in cluster.zlayerd(*apply)
    assert stored.is_file()
    (app / "more").touch()
    cluster.zlayerd(*arguments("run", app, "--detach"))
    assert len([*stored.parent.glob("[0-9a-f]" * 64)]) == 2

"""Export, import and move of volumes between real workers: docs/guides/volumes.md."""

import io
import os
import subprocess
import tarfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.services.counting_service import KEYS, started
from tests.cluster.services.transfers import OTHER, connect
from tests.cluster.support.operating import Operator
from tests.folders import matching
from tests.harness import ZLAYERD, eventually
from tests.patience import PATIENCE
from zlayer_native.api.operations.volume_naming import SLOT_NAMED_HEADER
from zlayer_native.errors import (
    ApiError,
    InvalidRequest,
    NodeNotFound,
    ProjectNotFound,
    Refused,
    VolumeInUse,
    VolumeNotFound,
)


@pytest.fixture(scope="module")
def api(operator: Operator) -> Iterator[Any]:
    with connect(operator) as connection:
        yield connection


def folders(operator: Operator, slot: str) -> list[Path]:
    """Returns all that the workers have of a slot's data."""
    found = matching(operator.folder, f"*/worker/services/work/volumes/{slot}/*")
    return [one for one in found if one.is_dir()]


def test_a_volume_is_exported_moved_and_imported(
    operator: Operator, api: Any, tmp_path: Path
) -> None:
    operator.deploy("db", **KEYS | {"volumes": {"data": {}, "wal": {}}})
    before = started(operator, "db", 1)
    Path(before["path"], "rows").write_bytes(rows := os.urandom(3 << 20))
    Path(before["path"]).with_name("wal").joinpath("log").write_text("log")

    operator.zlayerd("volume", "export", "db.0.data", "--stop", "--file", str(tmp_path / "db.tar"))
    started(operator, "db", 2)
    seen: list[tuple[int, int | None]] = []
    done = api.volumes.move("db.0.data", on_progress=lambda *figures: seen.append(figures))
    assert (done.names, done.node) == (("db.0.data", "db.0.wal"), OTHER[before["node"]])
    assert 0 < seen[-1][0] <= seen[-1][1]
    path = Path(started(operator, "db", 3)["path"])
    assert sorted(folders(operator, "db.0")) == [path, path.with_name("wal")]
    assert ((path / "rows").read_bytes(), (path.with_name("wal") / "log").read_text()) == (
        rows,
        "log",
    )
    assert path.stat().st_mode & 0o777 == 0o700  # PostgreSQL insists on it.

    (path / "rows").write_text("spoilt")
    (path / "newer").touch()
    operator.zlayerd("volume", "import", "db.0.data", "--yes", "--file", str(tmp_path / "db.tar"))
    started(operator, "db", 2)
    assert ((path / "rows").read_bytes(), (path / "newer").exists()) == (rows, False)
    assert sorted(folders(operator, "db.0")) == [path, path.with_name("wal")]


def test_an_export_fails_if_a_file_changes_unless_it_is_live(
    operator: Operator, api: Any, tmp_path: Path
) -> None:
    script = "cd $VOLUME_DATA; echo >>starts; while :; do echo >>log; sleep 0.005; done"
    operator.deploy("busy", **KEYS | {"exec": ["sh", "-c", script]})
    Path(started(operator, "busy", 1)["path"], "rows").write_bytes(bytes(32 << 20))
    (archive := tmp_path / "busy.tar").write_text("last night's")
    export = ("volume", "export", "busy.0.data", "--file", str(archive))
    assert "changed during the export" in operator.refused(*export)
    with archive.open("ab") as file, pytest.raises(VolumeInUse, match="--live"):
        api.volumes.export("busy.0.data", file)
    assert ([*tmp_path.iterdir()], archive.read_text()) == ([archive], "last night's")
    assert "not both" in operator.refused(*export, "--live", "--stop")
    operator.zlayerd(*export, "--live")
    with tarfile.open(archive) as tar:
        assert "./rows" in tar.getnames()
    operator.zlayerd("service", "rm", "busy", "--yes", "--wait")
    api.volumes.remove("busy.0.data")


def test_a_move_and_an_import_keep_whether_data_is_named_after_its_node(
    operator: Operator, api: Any, tmp_path: Path
) -> None:
    def after_a_round_trip(archive: bytes) -> bytes:
        (given := tmp_path / "given.tar").write_bytes(archive)
        where = [] if exports else ["--node", next(iter(OTHER))]
        operator.zlayerd("volume", "import", "mq.0.data", "--yes", "--file", str(given), *where)
        node = next(volume.node for volume in api.volumes.list() if volume.name == "mq.0.data")
        api.volumes.move("mq.0.data", to=OTHER[node])
        exports.append(file := tmp_path / f"{len(exports)}.tar")
        operator.zlayerd("volume", "export", "mq.0.data", "--file", str(file))
        return file.read_bytes()

    exports: list[Path] = []
    (tmp_path / "queue").touch()
    of_tar = subprocess.check_output(["tar", "-C", tmp_path, "-c", "queue"])
    new = after_a_round_trip(of_tar)
    assert new.startswith(SLOT_NAMED_HEADER)
    old = new.removeprefix(SLOT_NAMED_HEADER)
    assert [after_a_round_trip(archive) for archive in (old, new)] == [old, new]
    api.volumes.remove("mq.0.data")


def test_a_move_is_abandoned_if_the_replica_loses_its_place_on_the_target(
    operator: Operator, api: Any
) -> None:
    slow_stop = "touch stopping; until [ -e go ]; do sleep 0.05; done; exit"
    script = f"cd $VOLUME_DATA; trap '{slow_stop}' TERM; echo >>starts; sleep 600 & wait"
    operator.deploy("late", **KEYS | {"exec": ["sh", "-c", script]})
    before = started(operator, "late", 1)
    path, target = Path(before["path"]), OTHER[before["node"]]
    with ThreadPoolExecutor(1) as pool, connect(operator) as mover:
        move = pool.submit(mover.volumes.move, "late.0.data", target)
        eventually((path / "stopping").exists, within=PATIENCE, what="the stop")
        operator.zlayerd("node", "cordon", target)
        try:
            (path / "go").touch()
            with pytest.raises(Refused, match=f"could not run there: node {target}"):
                move.result(PATIENCE)
        finally:
            operator.zlayerd("node", "uncordon", target)
    assert started(operator, "late", 2)["node"] == before["node"]
    assert folders(operator, "late.0") == [path]
    api.services.remove("late")
    eventually(
        lambda: operator.call("DELETE", "volumes/late.0.data").is_success,
        within=PATIENCE,
        what="rm",
    )


def test_bad_input_changes_nothing_and_stops_nothing(operator: Operator, api: Any) -> None:
    operator.zlayerd("node", "label", "worker-1", "disk=ssd")
    fence = operator.deploy("firm", **KEYS, select="disk=ssd").replicas[0].fence
    path = Path(started(operator, "firm", 1)["path"])
    api.volumes.export("firm.0.data", archive := io.BytesIO())
    for bad, why in ((archive.getvalue()[:-1024], "is cut"), (b"text\n" * 999_999, "no tar")):
        with pytest.raises(InvalidRequest, match=why):
            api.volumes.import_("firm.0.data", io.BytesIO(bad))
    with (huge := operator.folder / "huge").open("wb") as file:
        room = os.statvfs(path)
        file.truncate(2 * room.f_bavail * room.f_frsize)
    with pytest.raises(Refused, match="no room in"):
        api.volumes.import_("firm.0.data", huge)
    with pytest.raises(Refused, match="could not run there: node worker-2"):
        api.volumes.move("firm.0.data", "worker-2")
    with pytest.raises(Refused, match="on one node"):
        api.volumes.import_("firm.0.data", io.BytesIO(archive.getvalue()), node="worker-2")
    with pytest.raises(NodeNotFound):
        api.volumes.move("firm.0.data", "nobody")
    for name in ("firm.1.data", "firm"):
        with pytest.raises(VolumeNotFound):
            api.volumes.export(name, io.BytesIO())
    with pytest.raises(ProjectNotFound):
        api.volumes.export("nowhere..firm.0.data", io.BytesIO())
    assert operator.service("firm").replicas[0].fence == fence
    assert folders(operator, "firm.0") == [path]
    api.services.remove("firm")
    eventually(
        lambda: operator.call("DELETE", "volumes/firm.0.data").is_success,
        within=PATIENCE,
        what="rm",
    )


def test_a_replica_starts_again_when_the_caller_of_an_export_dies(operator: Operator) -> None:
    operator.deploy("cut", **KEYS)
    with Path(started(operator, "cut", 1)["path"], "rows").open("wb") as file:
        file.truncate(1 << 30)
    words = [*ZLAYERD, "volume", "export", "cut.0.data", "--stop"]
    with subprocess.Popen(words, env=os.environ | operator.env, stdout=subprocess.PIPE) as caller:
        assert caller.stdout.read(1)
        assert "is being copied" in operator.call("DELETE", "volumes/cut.0.data?force=true").text
        assert "another command" in operator.call("POST", "volumes/cut.0.data/move", json={}).text
        caller.kill()
    Path(started(operator, "cut", 2)["path"], "rows").unlink()


def test_a_project_reaches_only_its_own_volumes_and_a_drain_moves_all(
    operator: Operator, api: Any
) -> None:
    token = operator.new_project("lab").strip()
    operator.deploy("mine", **KEYS)
    node = started(operator, "mine", 1)["node"]
    with tarfile.open(fileobj=(archive := io.BytesIO()), mode="w") as tar:
        tar.addfile(tarfile.TarInfo("seed"))
    with connect(operator, token=token) as lab:
        with pytest.raises(VolumeNotFound):
            lab.volumes.export("mine.0.data", io.BytesIO())
        with pytest.raises(ApiError, match="limited to the project lab"):
            lab.volumes.adopt_all()
        lab.volumes.import_("mine.0.data", io.BytesIO(archive.getvalue()), node=node)
        assert operator.call(
            "PUT", "services/mine?accept_volumes=data", token, json={"name": "mine", **KEYS}
        ).is_success
        assert [(one.project, one.node) for one in lab.volumes.list()] == [("lab", node)]
    started(operator, "mine", 1, token)
    assert "lab/mine.0.data" in operator.refused("node", "remove", node, "--yes")
    operator.zlayerd("node", "drain", node, "--move-volumes")
    assert {one.node for one in api.volumes.list() if one.state != "found"} == {OTHER[node]}
    assert Path(started(operator, "mine", 2, token)["path"], "seed").exists()
    assert not Path(started(operator, "mine", 2)["path"], "seed").exists()
    operator.zlayerd("node", "undrain", node)


@pytest.mark.parametrize("name", ["picky", "drained", "sharing"])
def test_a_move_reports_a_replica_that_fails_on_the_new_node(
    operator: Operator, api: Any, name: str
) -> None:
    # The program works only in the folder in which it first ran.
    program = (
        'cd $VOLUME_DATA; [ -e home ] || pwd >home; [ "$(cat home)" = $PWD ] && exec sleep 600'
    )
    is_shared = name == "sharing"
    volume = "data" if is_shared else f"{name}.0.data"
    operator.deploy(name, exec=["sh", "-c", program], volumes={"data": {"shared": is_shared}})
    home = operator.shown("volume", "inspect", volume)
    eventually(Path(home["path"], "home").exists, within=PATIENCE, what="the first start")

    if name == "drained":
        error = operator.refused("node", "drain", home["node"], "--move-volumes")
        operator.zlayerd("node", "undrain", home["node"])
    else:
        error = operator.refused("volume", "move", volume, "--yes")
    warning = next(line for line in error.splitlines() if " fails on node " in line)
    assert f"{name}.0 fails on node {OTHER[home['node']]}" in warning
    operator.zlayerd(*warning.split("`")[-2].split()[1:], "--yes")
    assert operator.shown("volume", "inspect", volume)["node"] == home["node"]
    api.services.remove(name)

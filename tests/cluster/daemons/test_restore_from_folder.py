"""`restore FOLDER` takes the newest state, or names what is wrong and writes nothing."""

import json
import os
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.harness import ZLAYERD, cluster, eventually
from tests.patience import PATIENCE
from zlayer_native._bridge.backup import read_header, read_trust
from zlayer_native.identity.authority import Authority

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def history(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Has the scheduled `backups` of a cluster, and its keys after each of two CA rotations."""
    root = tmp_path_factory.mktemp("history")
    (root / "web.sh").write_text("true")
    (root / "web.yaml").write_text("{name: web, artifact: web.sh, exec: [sh], replicas: 0}")
    (root / "word").write_text("hush")
    with cluster(root) as running:

        def is_backed_up() -> bool:
            ca = (running.data / "cluster/ca.pem").read_text()
            return any(read_trust(file)["cas"] == [ca] for file in root.glob("backups/2*/*.zlb"))

        running.cli("apply", str(root / "web.yaml"))
        running.cli("secret", "put", "word", str(root / "word"))
        running.server.terminate()
        running.start_server(["env", f"ZLAYER_BACKUPS__DIR={root}/backups", *ZLAYERD])
        for name in ("old-keys", "keys"):
            running.cli("ca", "rotate", "--spread", "1s", "--wait", "2m")
            eventually(is_backed_up, within=PATIENCE, what="a backup with the new CA")
            shutil.copytree(running.data / "cluster", root / name)
    return root


@dataclass
class Saved:
    folder: Path
    data_dir: Path
    oldest: Path
    newest: Path

    def restore(self, *options: object, source: Path | None = None, code: int = 0):
        words = [source or self.folder, "--data-dir", self.data_dir, "-o", "json", *options]
        command = [*ZLAYERD, "raft", "snapshot", "restore", *map(str, words)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stderr
        return done

    def resume(self, *options: object, **named):
        return self.restore("--same-cluster", "--even-if-reachable", *options, **named)


@pytest.fixture
def saved(history: Path, tmp_path: Path) -> Saved:
    folder = shutil.copytree(history / "backups", tmp_path / "backup")
    oldest, *_, newest = sorted(folder.iterdir())
    shutil.copytree(history / "keys", folder / "cluster")
    return Saved(folder, tmp_path / "data", oldest, newest)


def truncate(file: Path) -> None:
    file.write_bytes(file.read_bytes()[:-40])


def test_names_and_older_damage_do_not_matter(saved: Saved):
    ahead = saved.oldest.rename(saved.oldest.with_name("2099" + saved.oldest.name[4:]))
    warning = saved.restore("--without-secrets", source=ahead / "cluster.zlb").stderr
    assert f"not the newest backup; {saved.newest}/cluster.zlb" in warning
    shutil.rmtree(saved.data_dir)

    truncate(ahead / "cluster.zlb")
    (artifact,) = (saved.newest / "artifacts").iterdir()
    artifact.write_text("damaged")
    done = saved.resume()
    assert json.loads(done.stdout)["restored"] == read_header(saved.newest / "cluster.zlb")
    assert f"{saved.newest}/cluster.zlb was saved " in done.stderr
    assert f"ignoring a damaged backup: {ahead}" in done.stderr
    assert (saved.data_dir / "artifacts" / artifact.name).read_text() == "true"


def other_keys(saved: Saved, *names: str) -> None:
    Authority.create(other := saved.folder.with_name("other"), "zl-other")
    for name in names:
        shutil.copy(other / name, saved.folder / "cluster")


FAULTS: dict[str, Callable[[Saved], object]] = {
    "may be the newest is damaged": lambda saved: truncate(saved.newest / "cluster.zlb"),
    "it is not a backup": lambda saved: (saved.oldest / "cluster.zlb").write_text(""),
    "has no backups": lambda saved: [*map(shutil.rmtree, saved.folder.glob("2*"))],
    "lacks 1 artifact of web": lambda saved: [*map(os.remove, saved.folder.glob("*/artifacts/*"))],
    "holds no keys": lambda saved: shutil.rmtree(saved.folder / "cluster"),
    "token.key: No such file": lambda saved: (saved.folder / "cluster/token.key").unlink(),
    "belongs to cluster zl-other": lambda saved: other_keys(saved, "cluster.json"),
    "ca.pem does not belong to": lambda saved: other_keys(saved, "ca.key"),
    "does not have the key for 1": lambda saved: other_keys(saved, "token.key"),
}


@pytest.mark.parametrize("message", FAULTS)
def test_a_fault_is_named_before_anything_is_written(saved: Saved, message: str):
    FAULTS[message](saved)
    assert message in saved.resume(code=1).stderr
    assert not saved.data_dir.exists()


def test_keys_and_backups_from_both_sides_of_a_rotation_are_told_apart(saved: Saved, history: Path):
    error = saved.resume("--keys", history / "old-keys", code=1).stderr
    assert "The keys are older than the backup, and fit" in error
    before = [read_trust(file)["cas"] for file in sorted(saved.folder.glob("2*/*.zlb"))]
    position = before.index([(history / "old-keys/ca.pem").read_text()])
    earlier = sorted(saved.folder.glob("2*"))[position]
    error = saved.resume("--keys", history / "keys", source=earlier, code=1).stderr
    assert "the CA was rotated after the backup" in error
    assert not saved.data_dir.exists()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root changes owners")
@pytest.mark.parametrize("options", [[], ["--same-cluster", "--even-if-reachable"]])
def test_root_reads_keys_of_any_owner_and_gives_the_files_to_the_folders_owner(
    saved: Saved, options: list[str]
):
    for path in saved.folder.rglob("*"):
        os.chown(path, 4001, 4001)
    saved.data_dir.mkdir(0o700)
    os.chown(saved.data_dir, 4002, 4003)
    saved.restore(*options)
    paths = [saved.data_dir, *saved.data_dir.rglob("*")]
    assert {(path.stat().st_uid, path.stat().st_gid) for path in paths} == {(4002, 4003)}
    assert {"cluster", "control", "artifacts"} <= {path.name for path in paths}


def test_a_restored_server_does_not_wait_for_its_next_backup(tmp_path: Path):
    backups = tmp_path / "backups"
    with cluster(tmp_path) as running:

        def start_and_wait_for(count: int) -> None:
            running.start_server(["env", f"ZLAYER_BACKUPS__DIR={backups}", *ZLAYERD])
            eventually(
                lambda: len([*backups.glob("2*")]) == count, within=PATIENCE, what="a backup"
            )
            running.server.terminate()

        running.server.terminate()
        start_and_wait_for(1)
        shutil.rmtree(running.data / "control")
        Saved(backups, running.data, backups, backups).resume()
        start_and_wait_for(2)

"""What a set-up makes of the units, files and folders that a machine has. No process is run."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.folders import tree
from zlayer_native.errors import ConfigError
from zlayer_native.node.setup import daemon, folders, target
from zlayer_native.node.setup.managed_file import ManagedFile
from zlayer_native.node.setup.target import Request, Target, decide

SERVERS = {"cluster.servers": ["10.0.0.1:3670"]}


@pytest.fixture(autouse=True)
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "units").mkdir()
    monkeypatch.setattr(daemon, "UNITS", tmp_path / "units")
    monkeypatch.setattr(target, "CONFIGS", tmp_path / "etc")
    monkeypatch.setattr(folders, "SERVER_DIR", tmp_path / "zlayerd")
    monkeypatch.setattr(folders, "WORKER_DIR", tmp_path / "zlayerd-worker")
    return tmp_path


def put(path: Path, text: str = "") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def worker_unit(root: Path, options: str, more: str = "") -> None:
    start = f"ExecStart=/opt/zlayer/bin/zlayerd worker \\\n  {options}"
    put(root / "units/zlayerd-worker.service", f"[Service]\n{start}\nUser=zlayer\n{more}")


def new_worker(**changes: Any) -> Target:
    return decide(Request(role="worker", servers=["10.0.0.1:3670"], changes=SERVERS | changes))


def written(found: Target) -> Any:
    assert found.config_text is not None
    return yaml.safe_load(found.config_text)


def test_a_new_worker_has_its_own_folder_and_an_account_for_replicas(root: Path):
    found = new_worker()
    assert (found.daemon.user, found.must_join) == ("root", True)
    assert written(found) == {
        "data_dir": str(root / "zlayerd-worker"),
        "services": {"user": "zlayer-apps"},
        "cluster": {"mode": "worker-tier", "role": "worker", "servers": ["10.0.0.1:3670"]},
    }


def test_a_second_run_keeps_the_options_of_the_first(root: Path):
    first = new_worker(**{"cluster.labels": {"spot": "no"}, "services.stop_timeout": "1m"})
    ManagedFile.read(first.config_file).write(first.config_text or "")
    assert decide(Request(role="worker")).config_text is None
    again = written(decide(Request(role="worker", changes={"cluster.labels": {"zone": "a"}})))
    assert again["cluster"]["labels"] == {"spot": "no", "zone": "a"}
    assert again["services"] == {"stop_timeout": 60, "user": "zlayer-apps"}


def test_a_unit_is_taken_over_with_its_account_options_and_variables(root: Path):
    options = "--server a:3670 --label=zone=a --token-file ${CREDENTIALS_DIRECTORY}/token"
    worker_unit(root, options, "Environment=ZLAYER_NAME=w1 HTTPS_PROXY=p\n")
    put(root / "units/zlayerd-worker.service.d/a.conf", f"[Service]\nEnvironmentFile={root}/env")
    put(root / "env", f"# The data.\nZLAYER_DATA_DIR='{root}/disk'\n")
    put(root / "disk/worker/identity/cert.pem")
    found = decide(Request(role="worker"))
    assert (found.daemon.user, found.must_join, found.moved_from) == ("zlayer", False, None)
    assert (found.config.name, found.config.data_dir) == ("w1", root / "disk")
    assert found.daemon.variable_lines == ["Environment=ZLAYER_NAME=w1 HTTPS_PROXY=p"]
    assert found.daemon.options == [("--config", str(root / "etc/worker.yaml"))]
    assert written(found)["cluster"]["labels"] == {"zone": "a"}
    assert "services" not in written(found), "its replicas keep their account"


def test_a_file_that_a_unit_names_stays_as_it_is(root: Path):
    put(root / "w.toml", f'data_dir = "{root}/disk"\n[cluster]\nservers = ["a:3670"]\n')
    worker_unit(root, f"-c {root}/w.toml --set log.level=debug")
    found = decide(Request(role="worker"))
    assert found.config_text is None
    assert found.daemon.options == [("--config", f"{root}/w.toml"), ("--set", "log.level=debug")]
    with pytest.raises(ConfigError, match="writes only YAML"):
        decide(Request(role="worker", changes={"name": "other"}))


def test_a_setting_that_a_variable_would_override_is_refused(root: Path):
    worker_unit(root, f"--server a:3670 --data-dir {root}/disk", "Environment=ZLAYER_NAME=w1")
    with pytest.raises(ConfigError, match="name is set by ZLAYER_NAME"):
        decide(Request(role="worker", changes={"name": "other"}))


def test_a_worker_that_was_started_by_hand_keeps_its_folder_unless_a_server_has_it(root: Path):
    put(root / "zlayerd/worker/identity/cert.pem")
    found = new_worker()
    assert (found.config.data_dir, found.moved_from) == (root / "zlayerd", None)
    with pytest.raises(ConfigError, match="can't share a folder"):
        decide(Request(role="server", advertise="10.0.0.1"))
    put(root / "zlayerd/cluster/ca.pem")
    found = new_worker()
    assert (found.config.data_dir, found.moved_from) == (root / "zlayerd-worker", root / "zlayerd")
    assert not found.must_join


def test_a_move_keeps_volumes_and_images_but_no_environment(root: Path):
    kept = ["identity/key.pem", "services/work/volumes/db.0/data/rows", "services/images/store/a"]
    for name in (*kept, "services/work/cache/venv/bin/pip"):
        put(root / "old/worker" / name, name)
    (new := root / "new").mkdir()
    folders.check_move(root / "old", new)
    folders.move_worker(root / "old", new, str(root.stat().st_uid))
    assert sorted(one.read_text() for one in new.rglob("*") if one.is_file()) == sorted(kept)
    put(root / "old/worker/identity/key.pem")
    with pytest.raises(ConfigError, match="both"):
        folders.check_move(root / "old", new)


def test_a_server_never_leaves_its_cluster_behind(root: Path):
    first = decide(Request(role="server", advertise="fd00::1"))
    assert written(first)["cluster"]["peers"][0]["raft_addr"] == "[fd00::1]:3671"
    ManagedFile.read(first.config_file).write(first.config_text or "")
    put(root / "zlayerd/cluster/ca.pem")
    assert decide(Request(role="server", advertise="fd00::1")).config_text is None
    with pytest.raises(ConfigError, match="would start without it"):
        decide(Request(role="server", changes={"data_dir": str(root / "other")}))
    with pytest.raises(ConfigError):
        decide(Request(role="server", changes={"cluster.mode": "single-node"}))
    with pytest.raises(ConfigError, match="files belong to"):
        decide(Request(role="server", user="another"))


def test_a_server_whose_disk_is_missing_does_not_begin_a_new_cluster(root: Path):
    start = f"ExecStart=/bin/zlayerd server --data-dir {root}/disk/zlayerd --raft 10.0.0.1:3671"
    put(root / "units/zlayerd.service", f"[Service]\n{start}\n")
    with pytest.raises(ConfigError, match="mount or restore"):
        decide(Request(role="server"))
    (root / "disk/zlayerd").mkdir(parents=True)  # A mount point.
    with pytest.raises(ConfigError, match="mount or restore"):
        decide(Request(role="server"))


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a link to another account")
def test_no_link_of_another_account_is_followed(root: Path):
    put(root / "system/cache/file", "theirs")
    (root / "old/worker/services").mkdir(parents=True)
    (work := root / "old/worker/services/work").symlink_to(root / "system")
    os.lchown(work, 4321, 4321)
    for change in (
        lambda: folders.check_move(root / "old", root / "new"),
        lambda: folders.move_worker(root / "old", root / "new", "0"),
        lambda: folders.make_folder(work, "0"),
        lambda: ManagedFile.read(work / "cache/file").write("ours"),
    ):
        with pytest.raises(ConfigError, match="link of another account"):
            change()
    assert tree(root / "system") == {"cache/file": "theirs"}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a link to another account")
def test_a_link_of_another_account_is_not_followed_behind_one_of_root(root: Path):
    put(root / "system/file", "theirs")
    (root / "theirs").symlink_to("system")
    os.lchown(root / "theirs", 4321, 4321)
    (root / "ours").symlink_to("theirs")
    with pytest.raises(ConfigError, match="theirs is a link of another account"):
        ManagedFile.read(root / "ours/file").write("ours")
    assert tree(root / "system") == {"file": "theirs"}


def test_a_link_that_is_planted_after_the_check_is_not_followed(
    root: Path, monkeypatch: pytest.MonkeyPatch
):
    (system := root / "system").mkdir()
    system.chmod(0o755)
    monkeypatch.setattr(folders, "make_public_folder", lambda _: (root / "data").symlink_to(system))
    with pytest.raises(OSError, match="is a link"):
        folders.make_folder(root / "data", str(os.geteuid()))
    assert system.stat().st_mode & 0o777 == 0o755


def test_replicas_do_not_get_the_account_of_a_server(root: Path):
    start = f"ExecStart=/bin/zlayerd server --data-dir {root}/zlayerd"
    put(root / "units/zlayerd.service", f"[Service]\n{start}\nUser=zlayer\n")
    with pytest.raises(ConfigError, match="could read the keys"):
        decide(Request(role="worker", user="zlayer", servers=["a:3670"], changes=SERVERS))


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({}, "needs --advertise"),
        ({"advertise": "10.0.0.1:3670"}, "must not include a port"),
        ({"advertise": "10.0.0.2", "servers": ["10.0.0.1:3670"]}, "needs both"),
        ({"advertise": "10.0.0.1", "changes": {"data_dir": "data"}}, "absolute path"),
        ({"advertise": "10.0.0.1", "changes": {"data_dir": "/srv/a/../b"}}, "without '..'"),
        ({"token_file": Path("t"), "changes": {"cluster.mode": "single-node"}}, "has no join"),
    ],
)
def test_wrong_options_of_a_server_are_named(options: dict[str, Any], problem: str):
    with pytest.raises(ConfigError, match=problem):
        decide(Request(role="server", **options))


def test_an_edit_is_noticed_and_kept(root: Path):
    ManagedFile.read(path := root / "a.service").write("one\n")
    assert not ManagedFile.read(path).is_edited
    path.write_text(edited := path.read_text() + "mine\n")
    path.chmod(0o640)
    file = ManagedFile.read(path)
    assert (file.is_edited, file.is_based_on("one\n")) == (True, True)
    assert not file.is_based_on("two\n")
    assert "-mine" in file.difference("two\n").splitlines()
    file.write("two\n")
    assert (root / "a.service.old").read_text() == edited
    assert path.stat().st_mode & 0o777 == 0o640
    path.write_text("again\n")
    ManagedFile.read(path).write("three\n")
    assert [(root / f"a.service{one}.old").read_text() for one in ("", ".1")] == [edited, "again\n"]

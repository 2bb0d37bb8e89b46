"""What a set-up makes of the units, files and folders that a machine has. No process is run."""

import json
import os
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.folders import tree
from zlayer_native.errors import ConfigError
from zlayer_native.node.setup import daemon, folders, proxy, server_addresses, target
from zlayer_native.node.setup.former_member_files import moves_of
from zlayer_native.node.setup.managed_file import ManagedFile
from zlayer_native.node.setup.request import Request
from zlayer_native.node.setup.target import Rejoin, Target, decide
from zlayer_native.node.setup.unit_text import Unit
from zlayer_native.node.setup.units import build_unit
from zlayer_native.system.machine import fstab

SERVERS = {"cluster.servers": ["10.0.0.1:3670"]}


@pytest.fixture(autouse=True)
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "units").mkdir()
    monkeypatch.setattr(daemon, "UNITS", tmp_path / "units")
    monkeypatch.setattr(target, "CONFIGS", tmp_path / "etc")
    monkeypatch.setattr(folders, "SERVER_DIR", tmp_path / "zlayerd")
    monkeypatch.setattr(folders, "WORKER_DIR", tmp_path / "zlayerd-worker")
    monkeypatch.setattr(fstab, "FSTAB", tmp_path / "fstab")
    monkeypatch.setattr(proxy, "LOGIN_VARIABLES", tmp_path / "environment")
    for name in proxy.proxy_in(os.environ):
        monkeypatch.delenv(name)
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


def set_up(**options: Any) -> Target:
    """Decides, and writes the configuration."""
    found = decide(Request(**options))
    ManagedFile.read(found.config_file).write(found.config_text or "")
    return found


def start_server(root: Path) -> None:
    put(root / "zlayerd/cluster/cluster.json", '{"cluster_id": "c1"}')
    put(root / "zlayerd/control/log", "entries")


JOIN: dict[str, Any] = {"role": "server", "servers": ["10.0.0.9:3670"], "token_file": Path("t")}


def test_a_server_listens_where_it_is_advertised(monkeypatch: pytest.MonkeyPatch):
    ipv6 = written(decide(Request(role="server", advertise="fd00::1")))
    assert ipv6["cluster"]["worker_grpc_addr"] == "[::]:3670"
    nat = Request(role="server", advertise="192.0.2.1", changes={"http.bind": "0.0.0.0:3669"})
    assert written(decide(nat))["http"]["advertise"] == "192.0.2.1:3669"
    monkeypatch.setattr(server_addresses, "resolve", lambda _: ["127.0.1.1"])
    monkeypatch.setattr(server_addresses, "machine_addresses", lambda: ["10.0.0.1"])
    named = written(decide(Request(role="server", advertise="srv")))
    assert named["cluster"]["raft_bind"] == "0.0.0.0:3671"
    assert named["http"] == {"bind": "0.0.0.0:3669", "advertise": "srv:3669"}


def test_a_joined_server_moves_with_all_its_addresses_and_back(root: Path):
    set_up(advertise="10.0.0.2", changes={"dns.bind": "10.0.0.2:53"}, **JOIN)
    start_server(root)
    record = '{"node_id": 2, "raft_addr": "10.0.0.2:3671", "api_addr": "10.0.0.2:3669"}'
    put(root / "zlayerd/cluster/server.json", record)
    for host in ("10.0.0.3", "10.0.0.2"):
        moved = written(set_up(role="server", advertise=host))
        own = {"id": 2, "raft_addr": f"{host}:3671", "api_addr": f"{host}:3669"}
        assert moved["cluster"]["peers"] == [own]
        assert moved["cluster"]["worker_advertise"] == f"{host}:3670"
        assert moved["dns"]["bind"] == f"{host}:53"
        assert decide(Request(role="server")).config_text is None
    peers = [
        {"id": n, "raft_addr": f"10.1.0.{n}:3671", "api_addr": f"10.1.0.{n}:3669"}
        for n in (1, 2, 3)
    ]
    all_moved = {"cluster.node_id": "2", "cluster.peers": json.dumps(peers, indent=1)}
    cluster = written(set_up(role="server", advertise="10.1.0.2", changes=all_moved))["cluster"]
    assert (cluster["peers"], cluster["worker_advertise"]) == (peers, "10.1.0.2:3670")


def test_the_first_server_joins_again_without_its_id_and_keeps_its_files(root: Path):
    set_up(role="server", advertise="10.0.0.1", changes={"log.level": "debug"})
    start_server(root)
    assert written(set_up(role="server"))["cluster_id"] == "c1"
    again = decide(Request(**JOIN), Rejoin.EMPTY)
    assert again.joins_at == "10.0.0.1:3671"
    assert written(again) == {
        "backups": {"every": 43200, "keep": 10, "dir": "/var/lib/zlayerd-backups"},
        "data_dir": str(root / "zlayerd"),
        "log": {"level": "debug"},
        "cluster": {"worker_advertise": "10.0.0.1:3670"},
    }
    before = tree(root / "zlayerd")
    (move,) = moves_of(again)
    move.run()
    assert list((root / "zlayerd").iterdir()) == [move.place]
    assert tree(move.place) == before
    emptied = decide(Request(**JOIN))
    assert (emptied.config_text, emptied.lost_cluster) == (again.config_text, "c1")
    put(root / "zlayerd/cluster/join.key")
    move.undo()
    assert tree(root / "zlayerd") == before


def test_a_log_without_its_keys_is_set_aside_before_a_join(root: Path):
    put(root / "zlayerd/control/log")
    (move,) = moves_of(decide(Request(advertise="10.0.0.1", **JOIN)))
    assert move.place.parent == root / "zlayerd"


@pytest.mark.parametrize(
    ("rejoin", "folder"), [(Rejoin.EMPTY, "."), (Rejoin.WITH_VOLUMES, "worker/identity")]
)
def test_only_a_clone_gives_up_its_volumes(root: Path, rejoin: Rejoin, folder: str):
    set_up(role="worker", servers=["a:3670"], changes=SERVERS)
    put(root / "zlayerd-worker/worker/identity/cert.pem")
    (move,) = moves_of(decide(Request(role="worker"), rejoin))
    assert move.place.parent == root / "zlayerd-worker" / folder


def test_the_id_of_the_cluster_stays_out_of_the_operators_own_file(root: Path):
    put(root / "own.toml", f'data_dir = "{root}/zlayerd"\n')
    start_server(root)
    found = decide(Request(role="server", config=root / "own.toml"))
    assert found.config_text is None
    assert found.daemon.options[-1] == ("--set", "cluster_id=c1")


def test_a_disk_that_is_not_mounted_stops_a_setup(root: Path):
    put(root / "fstab", f"LABEL=a {root}/disk ext4 defaults\nLABEL=b /srv/a-b\\040c xfs nofail 0 2")
    with pytest.raises(ConfigError, match="disk, which is not mounted"):
        new_worker(data_dir=f"{root}/disk/zlayerd")
    assert fstab.late_mount_units([root / "disk/zlayerd"]) == []
    assert fstab.late_mount_units([Path("/srv/a-b c/data")]) == [r"srv-a\x2db\x20c.mount"]


def test_a_unit_starts_after_all_if_one_of_its_mounts_has_failed(root: Path):
    put(root / "fstab", "a:/ /nfs nfs defaults\nb:/ /auto nfs x-systemd.automount\nc /c xfs nofail")
    command = ["/nfs/venv/bin/zlayerd", "worker", "--config", "/auto/zlayer/worker.toml"]
    lines = Unit(role="worker", command=command, user="root", folders=[Path("/c/d")]).text()
    assert "\nRequiresMountsFor=/c/d /nfs/venv/bin\n" in lines
    assert "\nWantedBy=c.mount nfs.mount\n" in lines


def test_a_new_worker_gets_the_proxy_but_no_password_unasked(root: Path):
    put(root / "environment", 'https_proxy="http://proxy:3128"\nno_proxy=a,b\nLANG=C\n')
    found = new_worker()
    assert found.proxy_text == "https_proxy='http://proxy:3128'\nno_proxy='a,b'\n"
    assert found.daemon.variable_lines == [f"EnvironmentFile=-{root}/etc/worker-proxy.env"]
    assert proxy.proxy_text(None, is_new=False) is None
    put(root / "environment", "https_proxy=http://kim:secret@proxy\n")
    assert new_worker().proxy_text is None
    assert "secret" in (proxy.proxy_text(True, is_new=False) or "")
    put(root / "environment")
    with pytest.raises(ConfigError, match="neither this shell"):
        proxy.proxy_text(True, is_new=False)


def test_only_a_new_configuration_of_a_server_gets_a_schedule_of_backups(root: Path):
    first = decide(Request(role="server", advertise="10.0.0.1", changes={"backups.keep": 3}))
    document = written(first)
    assert document.pop("backups") == {"every": 43200, "keep": 3, "dir": "/var/lib/zlayerd-backups"}
    ManagedFile.read(first.config_file).write(yaml.safe_dump(document))
    assert "backups" not in written(decide(Request(role="server", changes={"name": "other"})))


def test_a_unit_may_write_backups_but_starts_without_their_disk(root: Path):
    server = decide(Request(role="server", advertise="10.0.0.1", changes={"backups.dir": "/mnt/b"}))
    unit = build_unit("server", server.found, root, command=["/bin/zlayerd"], user="zlayer")
    settings = [line for line in unit.text().splitlines() if not line.startswith("#")]
    assert [line for line in settings if "/mnt/b" in line] == ["ReadWritePaths=-/mnt/b"]

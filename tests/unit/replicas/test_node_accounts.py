"""Which account a node gives to a replica, and which work it refuses."""

import os
import pwd
import stat
import sys
from pathlib import Path

import pytest

from tests.unit.replicas.fake_session import replica
from zlayer_native.replicas import node_accounts, project_account
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.node_accounts import NodeAccounts

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can switch accounts")

UID = 2_020_000_007


@pytest.fixture(autouse=True)
def _own_userdb(tmp_path, monkeypatch):
    monkeypatch.setattr(project_account, "_USERDB", tmp_path / "userdb")


def node(open_path, **settings):
    return NodeAccounts(open_path / "data/services", open_path / "data", **settings)


def work(project="lab", *, uid=UID, trusted=False, **keys):
    """An assignment; without a uid, the feature level is below 10."""
    assigned = replica(1, **(keys if "python" in keys else {"exec": ["a"], **keys}))
    if project != "default":
        assigned["spec"]["project"] = project
    if uid:
        assigned["project_account"] = {"uid": uid, "trusted": trusted or project == "default"}
    return assigned


def uid_of(account):
    return account.ids.uid if account.ids else 0


@pytest.mark.parametrize(
    ("assigned", "settings", "expected"),
    [
        (work(), {}, UID),
        (work(), {"user": "daemon"}, UID),
        (work(trusted=True), {}, UID),
        (work(user="bin"), {}, "bin"),
        (work("default"), {}, UID),
        (work("default"), {"user": "daemon"}, "daemon"),
        (work("default", user="root"), {"user": "daemon"}, "root"),
        (work(uid=0), {"user": "daemon"}, "daemon"),
        (work(uid=0), {}, "root"),
        (work(), {"separates_projects": False, "user": "daemon"}, "daemon"),
        (work(), {"separates_projects": False}, "root"),
    ],
)
def test_a_root_node_chooses_the_account(open_path, assigned, settings, expected):
    expected = expected if expected == UID else pwd.getpwnam(expected).pw_uid
    assert uid_of(node(open_path, **settings).of(assigned)) == expected


def test_a_project_has_a_name_a_private_home_and_no_other_group(open_path):
    account = node(open_path).of(work())
    assert account.ids == Ids(UID, UID, [UID])
    assert account.variables["USER"] == account.variables["LOGNAME"] == "zl-lab"
    home = Path(account.variables["HOME"]).stat()
    assert (home.st_uid, stat.S_IMODE(home.st_mode)) == (UID, 0o700)


def test_an_account_that_an_admin_made_with_the_uid_is_used(open_path):
    daemon = pwd.getpwnam("daemon")
    assert node(open_path).of(work(uid=daemon.pw_uid)).variables["HOME"] == daemon.pw_dir


@pytest.mark.parametrize("obstacle", ["run as root", "user namespace", "chmod a.x"])
def test_a_node_that_cannot_switch_runs_only_default_and_trusted_projects(
    open_path, monkeypatch, obstacle
):
    if obstacle == "run as root":
        monkeypatch.setattr(os, "geteuid", lambda: 4321)
    elif obstacle == "user namespace":
        monkeypatch.setattr(node_accounts, "_is_mapped", lambda _: False)
    else:
        open_path.chmod(0o700)
    with pytest.raises(Unsupported, match=f"{obstacle}.*`zlayerd project update lab --trusted`"):
        node(open_path).of(work())
    assert node(open_path).of(work(trusted=True)).ids is None
    assert node(open_path).of(work("default")).ids is None
    assert node(open_path, separates_projects=False).of(work()).ids is None


def test_default_runs_as_nobody_where_its_uid_does_not_exist(open_path, monkeypatch):
    monkeypatch.setattr(node_accounts, "_is_mapped", lambda uid: uid < 65536)
    assert uid_of(node(open_path).of(work("default"), {"web.0.1": 65534})) == 65534


def test_a_shared_volume_is_not_taken_from_a_replica_that_has_not_switched(open_path):
    accounts = node(open_path, user="daemon")
    former = pwd.getpwnam("daemon").pw_uid
    waiting = accounts.of(work(), {"lab..web.0.1": former})
    assert uid_of(waiting) == former
    assert "shares a volume with web.0.1" in waiting.warning
    assert uid_of(accounts.of(work(), {"lab..web.0.2": UID})) == UID


def test_a_python_that_the_account_cannot_reach_is_named(open_path, monkeypatch):
    (open_path / "private").mkdir(0o700)
    monkeypatch.setattr(sys, "prefix", str(open_path / "private/venv"))
    with pytest.raises(Unsupported, match=f"can't enter {open_path}/private: install"):
        node(open_path).of(work(python="shop:main"))
    assert uid_of(node(open_path).of(work())) == UID

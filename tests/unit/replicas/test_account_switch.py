"""What `upgrade` reports about stored work that is about to get its project's account."""

import os
import shutil

import pytest

from zlayer_native.replicas.checks.account_switch import find_problems

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as other accounts")

UID = 2_020_000_007


def problems(open_path, user="daemon", *, is_root=True, **fields):
    work = {"name": "web", "project": "lab", "uid": None, "has_user": False, "paths": {}}
    work |= fields
    return " ".join(find_problems([work], open_path / "data", user, is_root=is_root))


def test_only_rights_that_the_former_account_had_are_missed(open_path):
    for name in ("public", "ours", "roots"):
        (open_path / name).mkdir(0o700 if name == "roots" else 0o755)
    (open_path / "ours/key").touch(0o600)
    for path in ("ours", "ours/key"):
        shutil.chown(open_path / path, "daemon")
    ours = str(open_path / "ours")
    assert not problems(
        open_path, paths={str(open_path / name): True for name in ("public", "roots", "no")}
    )
    assert problems(open_path, paths={ours: True}).endswith(f"can't write to {ours}")
    assert problems(open_path, paths={ours: False}).endswith(f"can't read {ours}/key")
    assert not problems(open_path, paths={ours: True}, has_user=True)
    assert not problems(open_path, paths={ours: True}, project="default")
    for path in ("ours", "ours/key"):
        shutil.chown(open_path / path, UID)
    assert not problems(open_path, None, paths={ours: True}, uid=UID)


def test_a_node_that_cannot_switch_names_the_projects_that_it_will_refuse(open_path):
    assert "`zlayerd project update lab --trusted`" in problems(open_path, None, is_root=False)
    assert not problems(open_path, None, is_root=False, project="default")
    open_path.chmod(0o700)
    assert "--trusted" in problems(open_path)
    assert not problems(open_path, has_user=True)

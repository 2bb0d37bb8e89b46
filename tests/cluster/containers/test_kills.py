"""Killing workers, guards and containers at random moments leaves nothing behind."""

import contextlib
import os
import random
import time
from pathlib import Path

import psutil
import pytest

from tests.cluster.containers.rig import AS_USER, MARKS, Rig, processes
from tests.harness import command_of, eventually, guards
from tests.patience import PATIENCE

pytestmark = MARKS


@pytest.mark.timeout(900)
@pytest.mark.parametrize("kills", [20, pytest.param(200, marks=pytest.mark.slow)])
def test_random_kills_leave_no_process_folder_or_mount_behind(rig: Rig, kills: int) -> None:
    chance, mark = random.Random(kills), f"k{os.urandom(4).hex()}"
    kinds = {"image": {"image": rig.pinned(rig.image)}, "sandbox": {"sandbox": True}}
    workers, script = ("root", "user"), "mkdir -m0 /tmp/$$; setsid sleep 600 & exec sleep 600"
    keys = {"restart": {"delay": "10ms", "factor": 1}, "files": {"a": {"text": "a"}}}
    names = {f"{mark}-{kind}-{at}": kinds[kind] | rig.on(at) for kind in kinds for at in workers}
    for name, own in names.items():
        rig.service(name, script, **keys, **own)
    for turn in range(kills):
        time.sleep(chance.random() / 10)
        worker = chance.choice(workers)
        if turn % 20 == 10:
            rig.start(worker, prefix=AS_USER * (worker == "user"))
            continue
        victims = eventually(lambda: processes(mark), within=PATIENCE, what="a replica")
        if turn % 10 == 5:
            victims = [
                one for one in guards(rig.cluster.root) if "run" in command_of(one)
            ] or victims
        with contextlib.suppress(psutil.NoSuchProcess):
            chance.choice(victims).kill()
    for name, own in names.items():
        rig.service(name, script, **keys, **own)
        rig.end(name)

    def left() -> list[object]:
        folders = [one for worker in workers for one in rig.folder(worker).glob("containers/*")]
        return [*processes(mark), *folders, *_mounts(rig.cluster.root)]

    eventually(lambda: not left(), within=PATIENCE, what=lambda: str(left()))


def _mounts(root: Path) -> list[str]:
    """The mounts of or in a folder, in all mount namespaces."""
    lines = []
    for pid in psutil.pids():
        with contextlib.suppress(OSError):
            lines += Path(f"/proc/{pid}/mountinfo").read_text(errors="replace").splitlines()
    return [line for line in lines if root.name in line]

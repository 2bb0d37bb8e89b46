"""Power cuts on a real file system lose no acknowledged write and no vote."""

import subprocess
from pathlib import Path

import pytest

from tests.cluster.long_runs.power_cuts import Cuts, build
from tests.cluster.support.power_disk import COMMANDS, Disk, why_not
from tests.cluster.support.power_ledger import LEDGERS, LostWriteError
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def _disk_can_be_cut(tmp_path_factory: pytest.TempPathFactory) -> None:
    require(**COMMANDS)
    reason = why_not(tmp_path_factory.mktemp("power") / "probe")
    if reason is not None:
        pytest.skip(f"not run, the power of a disk can't be cut here: {reason}")


@pytest.fixture(scope="module")
def program(_disk_can_be_cut: None) -> Path:
    require(cargo="cargo")
    return build()


@pytest.mark.usefixtures("_disk_can_be_cut")
def test_another_mount_namespace_does_not_prevent_remounting_the_disk(tmp_path: Path):
    with Disk(tmp_path) as disk:
        disk.mount()
        (disk.folder / "kept").write_text("")
        command = ["unshare", "--mount", "sh", "-c", "echo; exec cat"]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as other:
            assert other.stdout is not None
            assert other.stdout.readline()
            disk.cut()
            disk.unmount()
            disk.mount()
            (disk.folder / "written").write_text("")
            other.communicate()


@pytest.mark.parametrize("cuts", [3, pytest.param(50, marks=pytest.mark.slow)])
@pytest.mark.parametrize("subject", LEDGERS)
def test_no_acknowledged_write_is_lost(program: Path, tmp_path: Path, subject: str, cuts: int):
    run = Cuts(program, subject, tmp_path, seed=cuts)
    run.run(cuts)
    assert run.cuts == cuts
    assert run.ledger.acknowledged > cuts


@pytest.mark.parametrize("subject", LEDGERS)
def test_writes_without_fsync_are_detected_as_lost(program: Path, tmp_path: Path, subject: str):
    run = Cuts(program, subject, tmp_path, seed=1, extra=["--unsynced"])
    with pytest.raises(LostWriteError):
        run.run(3)
    assert run.ledger.acknowledged > 0

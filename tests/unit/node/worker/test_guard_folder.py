"""Only one worker runs replicas in a data folder."""

import stat
from pathlib import Path

import pytest

from zlayer_native.errors import FolderInUse
from zlayer_native.node.worker.guard_folder import GuardFolder


def test_a_second_worker_runs_no_replicas_and_is_refused_once_there_are_some(
    tmp_path: Path,
) -> None:
    first, second = GuardFolder(tmp_path), GuardFolder(tmp_path)
    assert first.claim()
    assert not second.claim()
    first.path.mkdir()
    with pytest.raises(FolderInUse, match="give each its own data_dir"):
        second.claim()
    first.release()
    assert second.claim()
    second.release()


def test_the_files_of_replicas_keep_their_modes(tmp_path: Path) -> None:
    folder = GuardFolder(tmp_path)
    folder.path.mkdir(parents=True)
    page = folder.path / "index.html"
    page.touch()
    page.chmod(0o664)
    assert folder.claim()
    folder.release()
    assert stat.S_IMODE(page.stat().st_mode) == 0o664

import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness import cluster
from tests.programs.fleet import Fleet

_UNPACKED = Path(__file__).parents[2] / "target" / "programs"


@pytest.fixture
def root() -> Iterator[Path]:
    """A folder that other users can enter, unlike `tmp_path`."""
    with tempfile.TemporaryDirectory(prefix="zlayer-programs-") as folder:
        Path(folder).chmod(0o755)
        yield Path(folder)


@pytest.fixture
def public_programs(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Other users can run nginx and PostgreSQL."""
    folders = [_reachable(name, root) for name in ("nginx", "postgres") if shutil.which(name)]
    monkeypatch.setenv("PATH", os.pathsep.join([*map(str, folders), os.environ["PATH"]]))


@pytest.fixture
def fleet(root: Path, public_programs: None) -> Iterator[Fleet]:
    # A lease outlasts the restart of a daemon, on a busy machine too.
    with cluster(root, heartbeat_grace=300) as running:
        yield Fleet(running)


def _reachable(program: str, root: Path) -> Path:
    """Returns the folder of a program; of a copy if it is in the checkout, which may be private."""
    folder = Path(shutil.which(program)).resolve().parent
    unpacked = _UNPACKED.resolve() / program
    if not folder.is_relative_to(unpacked):
        return folder
    unused = shutil.ignore_patterns("bitcode", "doc", "locale", "man")
    shutil.copytree(unpacked, root / program, symlinks=True, ignore=unused)
    for parent, _, _ in os.walk(root / program):
        Path(parent).chmod(0o755)
    return root / program / folder.relative_to(unpacked)

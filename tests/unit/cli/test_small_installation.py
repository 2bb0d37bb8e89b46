"""`zlayerd` where it was installed with `--no-deps` and `requirements/worker.txt`."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.installations import LEFT_OUT, path_without
from tests.unit.cli.running import ZLAYERD
from zlayer_native.system.processes import exits

OF_SERVERS = LEFT_OUT - {"rich", "typer"}


def zlayerd(folder: Path, missing: frozenset[str], *args: str) -> tuple[int, str, str]:
    """Run it in a folder of its own, where the modules `missing` are not installed."""
    path = path_without(folder / "blocked", missing)
    done = subprocess.run(
        [*ZLAYERD, *args],
        env={**os.environ, "PYTHONPATH": path, "HOME": str(folder)},
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize(
    ("missing", "args"),
    [
        (LEFT_OUT, []),
        (LEFT_OUT, ["node", "--help"]),
        (LEFT_OUT, ["node", "ls"]),
        (LEFT_OUT, ["server", "--data-dir", "data"]),
        (OF_SERVERS, ["server", "--data-dir", "data"]),
        (OF_SERVERS, ["systemd", "print", "server"]),
    ],
)
def test_a_missing_package_is_named_in_one_line(
    tmp_path: Path, missing: frozenset[str], args: list[str]
):
    code, out, err = zlayerd(tmp_path, missing, *args)
    assert (code, out) == (exits.USAGE, "")
    assert err.startswith(f"error: `{' '.join(['zlayerd', *args[:1]])}` needs ")
    assert err.endswith(": install the wheel of zlayer-native again, without --no-deps\n")
    assert err.count("\n") == 1
    assert [path.name for path in tmp_path.iterdir()] == ["blocked"]


def test_top_level_help_needs_no_omitted_package(tmp_path: Path):
    code, out, err = zlayerd(tmp_path, LEFT_OUT, "--help")
    assert (code, err) == (0, "")
    assert "Run a worker." in out


def test_worker_help_needs_no_omitted_package(tmp_path: Path):
    code, out, err = zlayerd(tmp_path, LEFT_OUT, "worker", "--help")
    assert (code, err) == (0, "")
    assert "--token-file" in out

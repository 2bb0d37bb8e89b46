"""The programs of `zlayerd slurm install`."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from zlayer_native.cli.verb_table import SLURM_COMMANDS
from zlayer_native.cli.verbs.slurm.programs import write_programs
from zlayer_native.cli.verbs.slurm.running import run_command
from zlayer_native.errors import ConfigError


def test_programs_are_replaced_and_run_from_a_path_with_spaces(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_programs(folder := tmp_path / "new/bin")
    (prefix := tmp_path / "ada's env").symlink_to(sys.prefix)
    monkeypatch.setattr(
        sys, "executable", str(prefix / Path(sys.executable).relative_to(sys.prefix))
    )
    monkeypatch.delenv("PYTHONPATH", raising=False)
    write_programs(folder)
    assert {file.name for file in folder.iterdir()} == {*SLURM_COMMANDS}
    assert "s env" in (folder / "scontrol").read_text()
    command = [folder / "scontrol", "show", "hostnames", "n[1-2]"]
    assert subprocess.check_output(command, env={"PYTHONHOME": "/of/a/module"}) == b"n1\nn2\n"


@pytest.mark.parametrize(
    "make", [Path.touch, Path.mkdir, os.mkfifo, lambda path: path.symlink_to("missing")]
)
def test_nothing_is_written_beside_another_program(
    tmp_path: Path, make: Callable[[Path], None]
) -> None:
    make(tmp_path / "sinfo")
    with pytest.raises(ConfigError, match="already has another sinfo"):
        write_programs(tmp_path)
    assert [file.name for file in tmp_path.iterdir()] == ["sinfo"]


def test_a_path_that_the_kernel_would_cut_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "executable", "/long" * 60)
    with pytest.raises(ConfigError, match="shorter path"):
        write_programs(tmp_path)


@pytest.mark.parametrize("name", SLURM_COMMANDS[3:])
def test_help_and_refusals_need_no_cluster(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(name, ["--help"]) == 0
    assert capsys.readouterr().out.startswith(f"Usage: {name} ")
    assert run_command(name, ["--json"]) == 1
    assert capsys.readouterr().err.startswith(f"{name}: error: option --json is not supported")

"""`salloc` on a real cluster."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.programs.slurm.installed import CORES, Shell, two_workers
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with two_workers() as running:
        yield running


@pytest.fixture
def shell(cluster: TemporaryCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shell:
    monkeypatch.chdir(tmp_path)
    return Shell(cluster, tmp_path)


def wait_for(name: str) -> None:
    eventually(Path(name).exists, within=LONG_PATIENCE, what=name)


@contextlib.contextmanager
def on_terminal(shell: Shell, nodes: int) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """Yields `salloc` once its shell runs, and the descriptor to type into."""
    keyboard, terminal = os.openpty()
    with subprocess.Popen(["salloc", f"-N{nodes}"], env=shell.env, stdin=terminal) as salloc:
        try:
            os.write(keyboard, b"touch started\n")
            wait_for("started")
            yield salloc, keyboard
        finally:
            salloc.kill()
            os.close(keyboard)
            os.close(terminal)


def test_a_command_runs_once_and_its_steps_on_all_nodes(shell: Shell) -> None:
    command = "sh -c 'echo $SLURM_JOB_ID; srun -l printenv SLURM_JOB_NAME | sort; exit 4'"
    job, *lines = shell(f"SALLOC_JOB_NAME=own salloc -N2 {command} 2>err || echo $?")
    assert lines == ["0: own", "1: own", "4"]
    events = [f"salloc: {event} job allocation {job}" for event in ("Granted", "Relinquishing")]
    assert shell("grep ^salloc: err") == events


@pytest.mark.parametrize(("tasks", "nodes"), [(1, 1), (CORES + 1, 2)])
def test_a_shell_reads_piped_commands(shell: Shell, tasks: int, nodes: int) -> None:
    commands = "echo $OWN $SLURM_NNODES; pwd; seq 99999; exit 3"
    lines = shell(f"echo '{commands}' | OWN=mine salloc -Qn{tasks} || echo $?")
    assert lines == [f"mine {nodes}", str(Path.cwd()), *map(str, range(1, 100_000)), "3"]


@pytest.mark.parametrize("nodes", [1, 2])
def test_ctrl_c_ends_a_step_and_keeps_the_shell(shell: Shell, nodes: int) -> None:
    with on_terminal(shell, nodes) as (salloc, keyboard):
        step = "srun sh -c ': >task-$SLURM_NODEID; exec sleep 600'"
        os.write(keyboard, f"{step}; srun --pty tty >name; exit 5\n".encode())
        wait_for(f"task-{nodes - 1}")
        os.write(keyboard, b"\x03")
        assert salloc.wait(LONG_PATIENCE) == 5
    assert Path("name").read_text().startswith("/dev/pts/")


@pytest.mark.parametrize("nodes", [1, 2])
@pytest.mark.parametrize("end", ["kill -KILL {pid}", "scancel --me"])
def test_the_allocation_and_its_caller_end_together(shell: Shell, nodes: int, end: str) -> None:
    with on_terminal(shell, nodes) as (salloc, _):
        shell(end.format(pid=salloc.pid))
        assert salloc.wait(LONG_PATIENCE) != 0
    shell.wait_for("squeue -h", [])


def test_an_option_that_cannot_be_honoured_starts_nothing(shell: Shell) -> None:
    for option in ("--no-shell", "--array"):
        assert option in shell.error(f"salloc -J refused {option} true")
    assert shell("sacct -n --name refused") == []

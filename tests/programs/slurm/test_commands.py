"""The installed commands on a real cluster, without Slurm."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.programs.slurm.installed import CORES, Shell, two_workers
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with two_workers() as running:
        yield running


@pytest.fixture
def shell(
    cluster: TemporaryCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Shell]:
    monkeypatch.chdir(tmp_path)
    yield (shell := Shell(cluster, tmp_path))
    shell.wait_for("scancel --me; squeue -h", [])


def test_the_tasks_of_an_array_are_listed_and_cancelled_by_their_indices(shell: Shell) -> None:
    script = "case $SLURM_ARRAY_TASK_ID in 2) exit 0;; 4) exit 3;; esac; exec sleep 600"
    job = shell.submit(f"-p long -a 2,4,6-9%1 --wrap '{script}'")
    waiting = f"{job}_[7-9%1] PD (JobArrayTaskLimit)"
    shell.wait_for("squeue -h -o '%i %t %R'", [waiting, f"{job}_6 R node2"])
    busy, idle = f"mix node2 1/{CORES - 1}/0/{CORES}", f"idle node1 0/{CORES}/0/{CORES}"
    nodes = [f"long {busy}", f"main* {busy}", f"main* {idle}"]
    assert shell("sinfo -h -o '%P %t %N %C'") == nodes
    shell(f"scancel {job}_8 {job}0000006")
    rows = [
        "2|COMPLETED|0:0",
        "4|FAILED|3:0",
        "6|CANCELLED|0:0",
        "7|RUNNING|0:0",
        "8|CANCELLED|0:0",
    ]
    listed = f"sacct -nXPb --array -j {job} | cut -d_ -f2"
    shell.wait_for(listed, [*rows, "9|PENDING|0:0"])
    shell(f"scancel -t PENDING {job}")
    shell.wait_for(listed, [*rows, "9|CANCELLED|0:0"])


def test_a_job_is_signalled_and_requeued_from_outside(shell: Shell) -> None:
    script = 'trap "exit 7" USR1; echo start $SLURM_RESTART_COUNT >>log; sleep 600 & wait'
    Path("log").touch()
    job = shell.submit(f"--wrap '{script}'")
    shell.wait_for("cat log", ["start"])
    shell(f"scontrol requeue {job}")
    shell.wait_for("cat log", ["start", "start 1"])
    shell.wait_for(f"squeue -hj {job} -O State:-,RestartCnt:", ["RUNNING-1"])
    shell(f"scancel -b -s USR1 {job}")
    shell.wait_for(f"sacct -nXPb -j {job}", [f"{job}|FAILED|7:0"])
    assert "not signalled" in shell.error(f"scancel -s USR1 {job}")
    shell(f"scontrol requeue {job}")
    shell.wait_for("wc -l <log", ["3"])


def test_a_job_on_two_nodes_is_one_row(shell: Shell) -> None:
    job = shell.submit("-N2 --wrap 'exit 5'")
    row = f"{job}|FAILED|5:0|2"
    shell.wait_for(f"sacct -nXP -j {job} -o JobID,State,ExitCode,NNodes", [row])
    nodes = f'scontrol show hostnames "$(sacct -nXP -j {job} -o NodeList)" | sort'
    assert shell(nodes) == ["node1", "node2"]


def test_the_commands_that_nextflow_uses_work(shell: Shell) -> None:
    header = ["-J nf-count_(1)", f"-o {Path.cwd()}/.command.log", "--no-requeue"]
    header += ["--signal B:USR2@30", "-c 2", "-t 01:00:00", "--mem 100M", "-p main"]
    lines = ["#!/bin/bash", *(f"#SBATCH {option}" for option in header), "exec sleep 600\n"]
    Path(".command.run").write_text("\n".join(lines))
    job = shell("sbatch .command.run")[0].removeprefix("Submitted batch job ")
    status = f"squeue --noheader -o '%i %t' -t all -p main -u $(id -un) | grep '^{job} '"
    shell.wait_for(status, [f"{job} R"])
    assert "--no-requeue" in shell.error(f"scontrol requeue {job}")
    shell(f"scancel {job}")
    shell.wait_for(status, [f"{job} CA"])


def test_an_exported_function_reaches_the_script_also_through_a_wrapper(shell: Shell) -> None:
    Path("job.sh").write_text("#!/bin/bash\nmodule load gcc\n")
    Path("sbatch").write_text('#!/bin/bash\nexec zlayerd sbatch "$@"\n')
    define = 'module() { echo "module $*"; }; export -f module'
    submit = "sbatch -QW -o new job.sh; bash ./sbatch -QW -o old job.sh"
    assert shell(f"{define}; {submit}; cat new old") == ["module load gcc"] * 2


def test_an_exclusive_job_needs_quota_only_for_the_memory_that_it_asks_for(shell: Shell) -> None:
    shell('zlayerd project create frugal --allow-path "$PWD" --quota memory=500MiB')
    project = "ZLAYERD_PROJECT=frugal"
    shell(f"{project} sbatch --wait --exclusive --mem-per-cpu=10 --wrap true")
    assert shell(f"{project} squeue -h -t all -o '%C %m'") == [f"{CORES} {CORES * 10}M"]
    for option in ("--mem=0", "--mem-per-cpu=400"):
        assert "quota" in shell.error(f"{project} sbatch --exclusive {option} --wrap true")


def test_the_queue_shows_what_an_exclusive_job_holds(shell: Shell) -> None:
    shell("sbatch --exclusive --wrap 'exec sleep 600'")
    shell.wait_for("zlayerd queue | grep -o 'cpu=[0-9]*'", [f"cpu={CORES}"])

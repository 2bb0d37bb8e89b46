"""Scripts on two nodes through the faults of a real cluster, and `srun` outside a job."""

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.harness import ZLAYERD, eventually
from tests.patience import ELECTION_TIMEOUT, LONG_PATIENCE, PATIENCE
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

_SCRIPT = """#!/bin/bash
#SBATCH -N2 -o out --open-mode=append
echo "start ${SLURM_RESTART_COUNT-0}"
srun sh -c 'echo $$ $ZLAYER_NODE_ID >new-$SLURM_PROCID; mv new-$SLURM_PROCID task-$SLURM_PROCID
  until [ -e finish ]; do sleep 0.2; done'
srun -l echo done | sort
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    settings = {"cluster.election_timeout": ELECTION_TIMEOUT}
    with TemporaryCluster(servers=3, workers=2, settings=settings, timeout=LONG_PATIENCE) as made:
        yield made


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def slurm(cluster: TemporaryCluster, *words: str, **how) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*ZLAYERD, "slurm", *words],
        env={**os.environ, **cluster.env, "OWN": "mine"},
        capture_output=True,
        text=True,
        timeout=LONG_PATIENCE,
        check=False,
        **(how or {"stdin": subprocess.DEVNULL}),
    )


def started(cluster: TemporaryCluster) -> tuple[str, list[list[str]]]:
    """Returns the number of a new job, and each task's process and node."""
    done = slurm(cluster, "sbatch", "--parsable", input=_SCRIPT)
    assert done.returncode == 0, done.stderr
    files = [Path("task-0"), Path("task-1")]
    eventually(lambda: all(map(Path.exists, files)), within=LONG_PATIENCE, what="both tasks")
    return done.stdout.strip(), [file.read_text().split() for file in files]


def has_ended(pid: str) -> bool:
    with contextlib.suppress(psutil.NoSuchProcess):
        return psutil.Process(int(pid)).status() == psutil.STATUS_ZOMBIE
    return True


def test_srun_outside_a_job_starts_its_own_job(cluster: TemporaryCluster) -> None:
    done = slurm(
        cluster, "srun", "-lN2", "sh", "-c", "echo $OWN $(pwd); exit $((SLURM_NODEID * 7))"
    )
    assert sorted(done.stdout.splitlines()) == [f"{rank}: mine {Path.cwd()}" for rank in (0, 1)]
    assert done.returncode == 7
    done = slurm(cluster, "srun", "--mem=50M", "tr", "a", "b", input="aa\n")
    assert (done.returncode, done.stdout, done.stderr) == (0, "bb\n", "")
    done = slurm(cluster, "srun", "--pty", "sh", "-c", "echo $SLURM_JOB_NAME >/dev/tty")
    assert (done.returncode, done.stdout.strip()) == (0, "sh")
    done = slurm(cluster, "srun", "--pty", "-N2", "touch", "ran")
    assert (done.returncode, "--pty" in done.stderr) == (1, True)
    assert not [*Path.cwd().iterdir()]


def test_a_job_on_two_nodes_survives_the_leaders_death(cluster: TemporaryCluster) -> None:
    number, tasks = started(cluster)
    assert tasks[0][1] != tasks[1][1]
    leader = cluster.kill_leader()
    Path("finish").touch()
    cluster.zlayerd("job", "wait", number)
    cluster.restart(leader)
    assert Path("out").read_text() == "start 0\n0: done\n1: done\n"


@pytest.mark.parametrize("rank", [1, 0])
def test_losing_a_node_stops_the_whole_job_and_restarts_it(
    cluster: TemporaryCluster, rank: int
) -> None:
    number, tasks = started(cluster)
    nodes = json.loads(cluster.zlayerd("node", "ls", "-o", "json"))["items"]
    (lost,) = (node["name"] for node in nodes if str(node["id"]) == tasks[rank][1])
    cluster.lose_worker(lost)
    eventually(lambda: all(has_ended(pid) for pid, _ in tasks), within=PATIENCE, what="their end")
    Path("finish").touch()
    cluster.restart(lost)
    cluster.zlayerd("job", "wait", number)
    first, second = Path("out").read_text().split("start 1\n")
    assert ("done" in first, second) == (False, "0: done\n1: done\n")
    assert rank == 0 or "DUE TO NODE FAILURE" in first

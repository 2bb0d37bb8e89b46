"""Runs a case with submitit's own choice of back end. Arguments: its name, a node's cores."""

import os
import subprocess
import sys
import time
from pathlib import Path

import submitit

executor = submitit.AutoExecutor(folder="logs")
assert executor.cluster == "slurm"
executor.update_parameters(timeout_min=10)


def wait_for(job: submitit.Job, state: str) -> dict[str, str]:
    while (info := job.get_info(mode="force"))["State"] != state:
        assert info["State"] in ("PENDING", "RUNNING", "COMPLETING"), info
        time.sleep(2)
    return info


def square_once_released(number: int) -> int:
    while not Path("released").exists():
        time.sleep(0.2)
    return number**2


def array() -> None:
    executor.update_parameters(cpus_per_task=int(sys.argv[2]))
    jobs = executor.map_array(square_once_released, range(4))
    while len(running := [job for job in jobs if job.get_info()["State"] == "RUNNING"]) < 2:
        time.sleep(2)
    assert {job.get_info()["NodeList"] for job in running} == {"node1", "node2"}
    assert [job.state for job in jobs if job not in running] == ["PENDING"] * 2
    Path("released").touch()
    assert [job.result() for job in jobs] == [0, 1, 4, 9]
    wait_for(jobs[-1], "COMPLETED")


def failure() -> None:
    raising, dying = executor.submit(divmod, 1, 0), executor.submit(os._exit, 3)
    assert "ZeroDivisionError" in str(raising.exception())
    wait_for(raising, "FAILED")
    # It leaves no result, so only sacct tells submitit of its end.
    wait_for(dying, "FAILED")
    assert dying.done()


def cancellation() -> None:
    cancelled, other = executor.map_array(square_once_released, [2, 3])
    wait_for(cancelled, "RUNNING")
    cancelled.cancel()
    wait_for(cancelled, "CANCELLED")
    assert cancelled.done()
    Path("released").touch()
    assert other.result() == 9


class Training(submitit.helpers.Checkpointable):
    """Outlasts its time limit at first. Only the checkpoint has its count of starts."""

    starts = 0

    def __call__(self) -> tuple[int, str]:
        self.starts += 1
        if self.starts == 1:
            Path("training").touch()
            time.sleep(600)
        return self.starts, os.environ["SLURM_RESTART_COUNT"]


def timeout() -> None:
    executor.update_parameters(timeout_min=2)  # The signal comes 90 s earlier.
    job = executor.submit(Training())
    assert job.result() == (2, "1")
    assert f"Requeued job {job.job_id}" in job.stdout()
    wait_for(job, "COMPLETED")


def preemption() -> None:
    executor.update_parameters(timeout_min=60)  # In the last ten minutes, it assumes a timeout.
    executor.update_parameters(gpus_per_node=2, slurm_additional_parameters={"nice": 100})
    job = executor.submit(Training())
    while not Path("training").exists():
        assert not job.done(), job.stderr()
        time.sleep(0.2)
    subprocess.run(["sbatch", "--wait", "--gpus=2", "--wrap=true"], check=True)
    assert job.result() == (2, "1")
    assert "DUE TO PREEMPTION" in job.stderr()
    assert "this job is preempted" in job.stderr()


globals()[sys.argv[1]]()
print(sys.argv[1], "passed")

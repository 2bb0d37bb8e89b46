"""Slurm's variables for `--exclusive` and `--mem=0`, whose amounts depend on the job's nodes."""

from __future__ import annotations

from zlayer_native.slurm.launcher.environment import GPU_NUMBERS
from zlayer_native.slurm.launcher.hostlists import counts_text
from zlayer_native.slurm.launcher.layout import Host


def of_node(slurm: dict[str, str], task: dict[str, str]) -> dict[str, str]:
    """Return the variables for what the scheduler has granted on this node."""
    variables = {}
    if "TASK_CPUS" in task:
        variables["SLURM_CPUS_ON_NODE"] = task["TASK_CPUS"]
        if gpus := task.get(GPU_NUMBERS):
            variables["SLURM_GPUS_ON_NODE"] = str(len(gpus.split(",")))
    if "TASK_MEMORY_MIB" in task and not any(name.startswith("SLURM_MEM_PER_") for name in slurm):
        variables["SLURM_MEM_PER_NODE"] = task["TASK_MEMORY_MIB"]
    return variables


def of_job(slurm: dict[str, str], task: dict[str, str], hosts: list[Host]) -> dict[str, str]:
    """Return the variables that count the cores and tasks of each node."""
    if "TASK_CPUS" not in task:
        return {}
    variables = {"SLURM_JOB_CPUS_PER_NODE": counts_text([host.cpus for host in hosts])}
    if "SLURM_NTASKS" not in slurm:  # Slurm then counts as many tasks as the cores allow.
        per_task = int(slurm.get("SLURM_CPUS_PER_TASK", 1))
        variables["SLURM_TASKS_PER_NODE"] = counts_text([host.cpus // per_task for host in hosts])
    return variables

"""A script with whole nodes sees the amounts that the scheduler has granted."""

from tests.unit.slurm.launcher.jobs import Job


def test_the_variables_follow_nodes_of_different_sizes(job: Job) -> None:
    names = "CPUS_ON_NODE", "MEM_PER_NODE", "JOB_CPUS_PER_NODE", "TASKS_PER_NODE"
    job.plan(f"echo {' '.join(f'$SLURM_{name}' for name in names)}", 2, {"CPUS_PER_TASK": 2})
    for rank, cores in enumerate((8, 4)):
        job.start_node(rank, {"TASK_CPUS": cores, "TASK_MEMORY_MIB": 900})
    assert job.codes() == [0, 0]
    assert job.text("out").split() == ["8", "900", "8,4", "4,2"]

"""What a release with `srun` stores: a script that waits to run on two nodes of a partition."""

from tests.compat.stored.applications import CHECKPOINTED
from tests.compat.stored.site import Site
from tests.harness import eventually
from tests.patience import LONG_PATIENCE

#: Labels of the join token of both workers.
LABELS = {"partition": "pair"}
WORKERS = ("left", "right")

#: It exits with 43 only if its step ran once on each node, and with the stored variable.
_SCRIPT = f"""#!/bin/sh
#SBATCH --nodes=2 --ntasks-per-node=1 --partition=pair --dependency=afterok:{CHECKPOINTED}
#SBATCH --chdir=/ --output=/dev/null --export=SEED=43 --propagate=NONE --no-requeue --time=10
[ "$(srun sh -c 'echo $SLURM_NODEID' | sort | tr -d '\\n')" = 01 ] && exit "$SEED"
"""


def is_offered(running: Site) -> bool:
    return "srun" in running.zlayerd("--help")


def write(running: Site, token_file: str) -> str:
    """Enrols both workers, submits the script and stops them; returns the job's name."""
    for name in WORKERS:
        running.start_worker(name, "--token-file", token_file)
    running.wait_placeable(*WORKERS)
    (running.root / "work/pair.sbatch").write_text(_SCRIPT)
    job = running.as_admin("sbatch", "--parsable", "work/pair.sbatch").strip()
    for name in WORKERS:
        running.processes[name].terminate()
    return job


def check(running: Site, job: str) -> None:
    """Asserts that the script runs under a later release, once its dependency has succeeded."""
    for name in WORKERS:
        running.start_worker(name)
    eventually(
        lambda: running.get("first", f"jobs/{job}")["run"]["ended_ms"],
        within=LONG_PATIENCE,
        what=lambda: running.as_admin("job", "ps", job),
    )
    assert "code 43" in running.as_admin("job", "ps", job)
    running.kill(*WORKERS)

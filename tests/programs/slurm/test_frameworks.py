"""PyTorch, Lightning and MPI in scripts for Slurm, on machines that are network namespaces."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.builds import ROOT
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.programs.engine_site import Site, site
from tests.requirements import require

__all__ = ["site"]

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(1200)]

_PROGRAMS = Path(__file__).with_name("frameworks")
_TORCHRUN, _LIGHTNING = re.findall(
    r"```bash\n(#!.*?)```", (ROOT / "docs/guides/slurm.md").read_text(), re.DOTALL
)


def submit(site: Site, script: str, programs: Path, options: str = "") -> str:
    """Submits a script in the shared folder, with these programs on PATH; returns its number."""
    shutil.copytree(_PROGRAMS, site.shared, dirs_exist_ok=True)
    (site.shared / "job.sh").write_text(script)
    # Gloo would listen on the host name's address, which is of loopback here.
    variables = f"PATH={programs}:$PATH GLOO_SOCKET_IFNAME=eth0"
    words = f"--parsable -D {site.shared} -o out {options} {site.shared}/job.sh"
    return site.run(f"env {variables} zlayerd slurm sbatch {words}").strip()


def output(site: Site, number: str) -> str:
    """Waits for the job's success."""
    try:
        eventually(
            lambda: site.server.get(f"/api/v1/jobs/{number}")["run"]["ended_ms"],
            within=600,
            what="the job's end",
        )
    finally:
        print(text := (site.shared / "out").read_text())
    assert site.job(number)["run"]["state"] == "succeeded"
    return text


def test_torchrun_runs_on_two_nodes(site: Site) -> None:
    number = submit(site, _TORCHRUN, ROOT / "target/engines/bin")
    hosts = re.findall(r"sum 3 on (\S+)", output(site, number))
    assert len(set(hosts)) == len(hosts) == 2


def test_lightning_on_two_nodes_saves_requeues_and_resumes(site: Site) -> None:
    number = submit(site, _LIGHTNING, ROOT / "target/engines/bin")
    eventually((site.shared / "training").exists, within=2 * LONG_PATIENCE, what="the training")
    site.run(f"zlayerd slurm scancel --signal USR1 {number}")
    resumed = re.findall(r"rank (\d) of 2 resumes at step [1-9]", output(site, number))
    assert sorted(resumed) == ["0", "1"]


@pytest.mark.parametrize(
    ("program", "package"), [("mpichversion", "mpich"), ("ompi_info", "openmpi")]
)
def test_mpirun_runs_on_one_node_and_on_two(site: Site, program: str, package: str) -> None:
    require(by="test-engines-setup", **{program: package})
    programs = Path(shutil.which(program)).resolve().parent
    site.shared.mkdir(exist_ok=True)
    build = [programs / "mpicc", _PROGRAMS / "sum.c", "-o", site.shared / "sum"]
    build.append(f"-Wl,-rpath,{programs.parent}/lib")
    subprocess.run(build, env={**os.environ, "MPICH_CC": "cc", "OMPI_CC": "cc"}, check=True)
    script = "#!/bin/bash\nexport OMPI_ALLOW_RUN_AS_ROOT{,_CONFIRM}=1\nmpirun ./sum\n"
    for nodes in (1, 2):
        number = submit(site, script, programs, f"-N{nodes} -n2 -t2")
        hosts = re.findall(r"sum 3 on (\S+)", output(site, number))
        assert (len(hosts), len(set(hosts))) == (2, nodes)

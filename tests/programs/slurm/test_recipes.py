"""The tools of docs/guides/slurm-tools.md with their own Slurm back ends, and JupyterLab."""

import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.fake_gpus import fake_two_gpus
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.ports import free_port
from tests.programs.slurm.installed import CORES, Shell, two_workers
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

ROOT = Path(__file__).parents[3]
TOOLS = Path(__file__).with_name("tools")


def block(page: str, word: str) -> str:
    """Returns the page's only block of shell or Python that has the word."""
    blocks = re.findall(
        r"```(?:sh|python)\n(.*?)```", (ROOT / "docs/guides" / page).read_text(), re.DOTALL
    )
    (found,) = (one for one in blocks if word in one)
    return found


JUPYTER, FORWARD = block("jupyter.md", "jupyter lab"), block("jupyter.md", "port-forward")
SNAKEMAKE = (
    block("slurm-tools.md", "snakemake").strip() + " --slurm-init-seconds-before-status-checks 2"
)
#: As the manual of 0.3.0 had it.
SNAKEMAKE_PROFILE = "snakemake --profile profile"
LONG_RULE = 'rule long:\n  shell: "echo $SLURM_JOB_ID >n; mv n id; sleep 600"'


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with two_workers() as running:
        yield running


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Enters a working folder, and returns the folder of the tools."""
    if not (programs := ROOT / "target/recipes/bin").exists():
        pytest.fail("The tools are not installed; `make test-slurm-setup` does it", pytrace=False)
    monkeypatch.chdir(shutil.copytree(ROOT / "examples/snakemake", tmp_path / "work"))
    return programs


@pytest.fixture
def shell(cluster: TemporaryCluster, tmp_path: Path, programs: Path) -> Shell:
    return Shell(cluster, tmp_path, programs)


@pytest.fixture
def gpu_shell(tmp_path: Path, programs: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    """A shell for a cluster with one node, which has two GPUs and no partition."""
    settings = {"cluster.heartbeat_grace": 600}
    with TemporaryCluster(settings=settings, timeout=LONG_PATIENCE) as cluster:
        fake_two_gpus(tmp_path, monkeypatch)
        cluster.add_worker()
        yield Shell(cluster, tmp_path, programs)


@pytest.fixture
def env(shell: Shell) -> dict[str, str]:
    return shell.env


@pytest.fixture
def api(cluster: TemporaryCluster) -> Iterator[blocking.RemoteConnection]:
    env = cluster.env
    with blocking.connect(env["ZLAYER_ADDR"], token_file=env["ZLAYER_TOKEN_FILE"]) as connection:
        yield connection


def test_submitit_runs_the_array_of_the_manual(shell: Shell) -> None:
    Path("sweep.py").write_text(block("slurm-tools.md", "submitit"))
    assert shell("python sweep.py") == ["[8, 27, 64]"]
    shell.wait_for("sacct -nXP --name cubes -o State", ["COMPLETED"] * 3)


@pytest.mark.parametrize("case", ["array", "failure", "cancellation", "timeout"])
def test_each_submitit_scenario_passes(shell: Shell, case: str) -> None:
    assert shell(f"python {TOOLS}/with_submitit.py {case} {CORES}")[-1] == f"{case} passed"


def test_submitit_resumes_from_its_checkpoint_after_a_preemption(gpu_shell: Shell) -> None:
    gpu_shell('zlayerd project create lab --allow-path "$PWD" --preemptible')
    printed = gpu_shell(f"ZLAYERD_PROJECT=lab python {TOOLS}/with_submitit.py preemption")
    assert printed[-1] == "preemption passed"


def test_toil_runs_a_job_with_a_gpu(gpu_shell: Shell) -> None:
    options = "./store --batchSystem slurm --retryCount 0 --workDir . --coordinationDir ."
    assert gpu_shell(f"TOIL_HISTORY=false python {TOOLS}/with_toil.py {options}") == ["0"]
    gpu_shell.wait_for("sacct -nXP -o State,AllocTRES | sed 's/|.*,/ /'", ["COMPLETED gres/gpu=1"])


def test_dask_jobqueue_computes_on_both_workers_and_cancels_its_jobs(shell: Shell) -> None:
    assert shell(f"python {TOOLS}/with_dask.py {CORES}") == ["4950"]
    ended = ["CANCELLED|node1", "CANCELLED|node2"]
    shell.wait_for("sacct -nXP --name dask-worker -o State,NodeList | sort", ended)


def test_nextflow_runs_an_array_and_cancels_the_rest_after_a_failure(shell: Shell) -> None:
    Path("nextflow.config").write_text("process.executor = 'slurm'\nprocess.queue = 'main'\n")
    packages = ("java.lang", "java.io", "java.nio", "java.util", "sun.nio.ch", "sun.nio.fs")
    opens = " ".join(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in packages)
    java = f"{shutil.which('java')} -XX:TieredStopAtLevel=1 {opens} -cp '{ROOT}/target/nextflow/*'"
    shell.env |= {
        "NXF_OFFLINE": "true",
        "NXF_DISABLE_CHECK_LATEST": "true",
        "NXF_HOME": str(Path.cwd()),
    }
    traced = "-trace nextflow.executor"
    printed = shell.error(f"{java} nextflow.cli.Launcher {traced} run {TOOLS}/pipeline.nf >&2")
    assert "terminated with an error exit status (3)" in printed
    assert Path("squares").read_text() == "1 4 9\n"
    log = Path(".nextflow.log").read_text()
    assert "queue (main) status > cmd exit: 0" in log
    assert "invalid status line" not in log
    states = [*["CANCELLED"] * 2, *["COMPLETED"] * 3, "FAILED"]
    shell.wait_for("sacct -nXP -o State,JobName | sed -n 's/|nf-.*//p' | sort", states)


def test_snakemakes_slurm_executor_runs_each_rule_as_a_job(shell: Shell) -> None:
    shell(SNAKEMAKE)
    name = Path("total.txt").read_text().split()[-1]
    assert Path("total.txt").read_text() == f"one 3 {name}\nthree 5 {name}\n"
    assert shell(f"sacct -nXP --name {name} -o State,Partition") == ["COMPLETED|main"] * 3


def test_snakemakes_slurm_executor_notices_a_failure(shell: Shell) -> None:
    Path("Snakefile").write_text('rule bad:\n  shell: "exit 3"')
    printed = shell.error(SNAKEMAKE)
    assert "SLURM status is: 'FAILED'" in printed
    assert "Unable to retrieve reason" not in printed


def test_snakemakes_slurm_executor_cancels_its_jobs_on_ctrl_c(shell: Shell) -> None:
    Path("Snakefile").write_text(LONG_RULE)
    # It forgets its jobs while it checks them, so the first check must not come.
    command = f"exec {SNAKEMAKE} --slurm-init-seconds-before-status-checks 600"
    with subprocess.Popen(["bash", "-c", command], env=shell.env) as snakemake:
        try:
            eventually(Path("id").exists, within=LONG_PATIENCE, what="the rule runs")
            snakemake.send_signal(signal.SIGINT)
            shell.wait_for("sacct -nXP -j $(cat id) -o State", ["CANCELLED"])
        finally:
            snakemake.kill()


def test_snakemakes_generic_profile_runs_each_rule_as_a_job(shell: Shell) -> None:
    shell(SNAKEMAKE_PROFILE)
    assert Path("total.txt").read_text() == "one 3 count\nthree 5 count\n"
    names = sorted(log.name.partition("-")[0] for log in Path("logs").iterdir())
    assert names == ["count", "count", "total"]


def test_snakemakes_generic_profile_notices_a_cancelled_job(env: dict[str, str]) -> None:
    Path("Snakefile").write_text(LONG_RULE)
    with subprocess.Popen(SNAKEMAKE_PROFILE.split(), env=env) as snakemake:
        try:
            eventually(Path("id").exists, within=LONG_PATIENCE, what="the rule runs")
            number = Path("id").read_text().strip()
            subprocess.run(["profile/cancel.sh", number], env=env, check=True)
            assert snakemake.wait(LONG_PATIENCE) == 1
        finally:
            snakemake.kill()


def test_jupyter_is_reached_with_a_token_that_no_log_has(
    env: dict[str, str], api: blocking.RemoteConnection
) -> None:
    as_root = " --allow-root" * (os.geteuid() == 0)
    subprocess.run(["bash", "-ec", JUPYTER.rstrip() + as_root], env=env, check=True)

    def log() -> str:
        return "\n".join(line.text for line in api.jobs.logs("notebook"))

    eventually(lambda: "is running at" in log(), within=LONG_PATIENCE, what=log)
    port, token = free_port(), Path(".jupyter-token").read_text().strip()
    command = ["bash", "-c", f"exec {FORWARD.replace('8888', str(port))}"]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE) as forward:
        try:
            forward.stdout.readline()
            with httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=LONG_PATIENCE) as http:
                assert http.get("/api/contents").status_code == 403
                listed = http.get("/api/contents", headers={"authorization": f"token {token}"})
        finally:
            forward.kill()
    assert "Snakefile" in [one["name"] for one in listed.json()["content"]]
    assert token not in log()

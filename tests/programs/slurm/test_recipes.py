"""The recipes of docs/slurm.md, with the real Snakemake and JupyterLab."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.ports import free_port
from tests.programs.slurm.scenarios import our_variables
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

ROOT = Path(__file__).parents[3]
SNAKEMAKE, JUPYTER, FORWARD = re.findall(
    r"```sh\n(.*?)```", (ROOT / "docs/slurm.md").read_text(), re.DOTALL
)


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    settings = {"cluster.heartbeat_grace": 600}
    with TemporaryCluster(workers=1, settings=settings, timeout=LONG_PATIENCE) as running:
        yield running


@pytest.fixture
def env(
    cluster: TemporaryCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> dict[str, str]:
    if not (programs := ROOT / "target/recipes/bin").exists():
        pytest.fail("Snakemake is not installed; `make test-slurm-setup` does it", pytrace=False)
    monkeypatch.chdir(shutil.copytree(ROOT / "examples/snakemake", tmp_path / "work"))
    ours = our_variables(cluster)
    return {**ours, "PATH": f"{ours['PATH']}:{programs}", "HOME": str(tmp_path)}


@pytest.fixture
def api(cluster: TemporaryCluster) -> Iterator[blocking.RemoteConnection]:
    env = cluster.env
    with blocking.connect(env["ZLAYER_ADDR"], token_file=env["ZLAYER_TOKEN_FILE"]) as connection:
        yield connection


def test_snakemake_runs_each_rule_as_a_job(env: dict[str, str]) -> None:
    subprocess.run(["bash", "-c", SNAKEMAKE], env=env, check=True)
    assert Path("total.txt").read_text() == "one 3 count\nthree 5 count\n"
    names = sorted(log.name.partition("-")[0] for log in Path("logs").iterdir())
    assert names == ["count", "count", "total"]


def test_snakemake_notices_a_cancelled_job(env: dict[str, str]) -> None:
    Path("Snakefile").write_text('rule long:\n  shell: "echo $SLURM_JOB_ID >n; mv n id; sleep 600"')
    with subprocess.Popen(["bash", "-c", f"exec {SNAKEMAKE}"], env=env) as snakemake:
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

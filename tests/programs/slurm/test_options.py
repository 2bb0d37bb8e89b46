"""Options of `sbatch` that choose nodes, tasks and folders, on two workers."""

import contextlib
import os
import pwd
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.projects.team import Person
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.programs.slurm.submitting import submitted
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def admin() -> Iterator[Person]:
    cluster = TemporaryCluster(workers=2, settings={"cluster.heartbeat_grace": 60}, timeout=180)
    with cluster, contextlib.ExitStack() as stack:
        token = Path(cluster.env["ZLAYER_TOKEN_FILE"]).read_text().strip()
        yield Person(stack, cluster.env["ZLAYER_ADDR"], token)


@pytest.fixture(autouse=True)
def _in_own_folder(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(root)


@pytest.fixture
def nodes(admin: Person) -> dict[str, str]:
    """The id of each worker, by its name."""
    found = admin.ask("GET", "cluster/nodes")["items"]
    return {node["name"]: str(node["id"]) for node in found if node["inventory"]}


def printed(person: Person, command: str, *options: str) -> list[str]:
    output = Path.cwd() / "out"
    code, said = person.cli(
        "sbatch", "-o", str(output), *options, "--wrap", command, SBATCH_WAIT="1"
    )
    assert code == 0, said
    return output.read_text().split()


def test_names_and_partitions_choose_the_node(admin: Person, nodes: dict[str, str]) -> None:
    first, second = nodes
    where = "echo $ZLAYER_NODE_ID $SLURM_JOB_PARTITION"
    assert printed(admin, where, "-x", first) == [nodes[second]]
    assert printed(admin, where, "-x", second) == [nodes[first]]
    assert admin.cli("node", "label", first, "partition=a.all", "default-partition=b")[0] == 0
    assert admin.cli("node", "label", second, "partition=all.b")[0] == 0
    try:
        assert printed(admin, where) == [nodes[second], "b"]
        assert {*printed(admin, f"srun sh -c '{where}'", "-pall", "-N2")} == {
            *nodes.values(),
            "all",
        }
    finally:
        admin.api.label(first, unset=["default-partition"])


def test_a_whole_node_keeps_its_services_and_takes_no_other_script(
    admin: Person, nodes: dict[str, str]
) -> None:
    name, node_id = nodes.popitem()
    admin.serve("exporter", resources={"memory": "10MiB"}, place={"node": int(node_id)})
    whole = submitted(admin, "-w", name, "--exclusive", "--mem=0", "--wrap", "touch up; sleep 900")
    eventually(Path("up").exists, within=LONG_PATIENCE, what="the first script runs")
    other = submitted(admin, "-w", name, "--wrap", "true")
    eventually(
        lambda: "cpu" in admin.ask("GET", f"jobs/{other}")["run"]["message"].lower(),
        within=LONG_PATIENCE,
        what="the second script waits for a core",
    )
    admin.api.jobs.remove(whole)
    admin.api.jobs.wait(other, LONG_PATIENCE)


def test_a_script_and_a_job_file_learn_the_size_of_their_whole_node(admin: Person) -> None:
    node = next(node for node in admin.ask("GET", "cluster/nodes")["items"] if node["inventory"])
    cores = str(node["inventory"]["cpu_millicores"] // 1000)
    assert printed(admin, "echo $SLURM_CPUS_ON_NODE", "--exclusive") == [cores]
    job = {
        "exec": ["test", "${TASK_CPUS} ${THREADS}", "=", f"{cores} {cores}"],
        "env": {"THREADS": "${TASK_CPUS}"},
        "resources": {"exclusive": True},
        "requeue": False,
        "serial_group": "benchmarks",
    }
    admin.ask("PUT", "jobs/whole", job)
    admin.api.jobs.wait("whole", LONG_PATIENCE)
    assert admin.ask("GET", "jobs/whole")["run"]["state"] == "succeeded"


def test_a_job_follows_one_task_while_another_still_runs(admin: Person) -> None:
    task = "[ $SLURM_ARRAY_TASK_ID = 6 ] || sleep 900; echo $SLURM_JOB_ID >id"
    array = submitted(admin, "--array=3,6", "--wrap", task)
    (own_id,) = printed(admin, "cat id", f"--dependency=afterok:{array}_6")
    assert printed(admin, "echo ran", f"--dependency=afterok:{own_id}") == ["ran"]
    admin.api.jobs.remove(array)


def test_a_member_starts_a_script_behind_a_link(admin: Person, root: Path) -> None:
    account = pwd.getpwnam("nobody") if os.geteuid() == 0 else pwd.getpwuid(os.geteuid())
    shutil.chown(root, account.pw_uid)
    Path("disk").mkdir()
    Path("scratch").symlink_to("disk")
    project = {"name": "lab", "user": account.pw_name, "allow_paths": [str(root)]}
    admin.ask("POST", "projects", project)
    member = admin.invite("ada", "lab")
    assert printed(member, "pwd", "--chdir=scratch") == [str(root.resolve() / "disk")]
    Path("outside").symlink_to("/etc")
    code, said = member.cli("sbatch", "--chdir=outside", "--wrap", "true")
    assert (code, "--chdir: " in said) == (1, True), said

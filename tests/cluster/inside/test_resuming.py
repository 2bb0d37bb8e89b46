"""Resuming work instead of starting over: checkpoints, `--only`, and retries in a pipeline.

The rules are tested in the core's `job_tests/resuming.rs`.
"""

import json
import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.inside.caller import Caller, tree, write_tree
from tests.harness import Cluster, Process, cluster, eventually, guards
from tests.patience import PATIENCE
from zlayer_native.errors import InvalidRequest

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

STOPS_AT_ONCE = ("--set", "services.stop_timeout=0")
AT_ONCE = {"backoff": {"delay": "1ms"}}


@pytest.fixture(scope="module")
def workers() -> dict[str, Process]:
    return {}


@pytest.fixture(scope="module")
def running(
    tmp_path_factory: pytest.TempPathFactory, workers: dict[str, Process]
) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("resuming")) as found:
        token = found.token(uses=2)
        workers |= {name: found.start_worker(name, token, STOPS_AT_ONCE) for name in "ab"}
        found.wait_placeable("a", "b", within=PATIENCE)
        yield found


@pytest.fixture(scope="module")
def caller(running: Cluster) -> Iterator[Caller]:
    with Caller(running) as found:
        yield found


def test_a_task_resumes_after_a_drain_a_killed_guard_and_a_stopped_worker(
    running: Cluster, workers: dict[str, Process], caller: Caller, tmp_path: Path
) -> None:
    script = f"""
    mkdir -p ckpt; echo start >>ckpt/log; starts=$(grep -c start ckpt/log)
    [ $starts = 4 ] && exec cp ckpt/log result
    trap 'echo saved >>ckpt/log; exit' TERM; touch {tmp_path}/$starts; sleep 600 & wait
    """
    caller.declare("jobs", "train", script, checkpoint=["ckpt/"], outputs=["result"])

    def node_of(start: int) -> str:
        eventually((tmp_path / str(start)).exists, within=PATIENCE, what=f"start {start}")
        lanes = running.get("/api/v1/jobs/train")["lanes"]
        return max(lanes, key=lambda lane: lane["fence"])["node_name"]

    running.cli("node", "drain", first := node_of(1), "--force")
    second = node_of(2)
    assert second != first
    running.cli("node", "undrain", first)
    for guard in guards(running.root / second):
        guard.kill()
    workers[third := node_of(3)].terminate()
    workers[third] = running.start_worker(third, None, STOPS_AT_ONCE)
    run = caller.ended("train")["run"]
    assert (run["state"], run["retried"], run.get("checkpoints")) == ("succeeded", 0, None)
    caller.api.jobs.fetch("train", tmp_path / "got", 0)
    assert tree(tmp_path / "got") == {"result": "start\nsaved\nstart\nstart\nsaved\nstart\n"}
    running.wait_placeable("a", "b", within=PATIENCE)


def test_a_checkpoint_survives_an_attempt_without_one_and_its_loss_raises_an_alarm(
    running: Cluster, caller: Caller, tmp_path: Path
) -> None:
    script = """
    case $TASK_ATTEMPT in 1) mkdir ckpt; echo good >ckpt/state;; *) rm ckpt/state;; esac
    [ $JOB_RUN = 2 ]
    """
    job = caller.job("fragile", script, checkpoint=["ckpt"], retries=1, **AT_ONCE)
    assert (job["run"]["state"], job["run"]["checkpoints"]) == ("failed", 1)
    said = "\n".join(line.text for line in caller.api.jobs.logs("fragile", 0))
    assert "none was stored, so the next attempt starts with the earlier one" in said

    backup = (tmp_path / "backup", "--artifacts", tmp_path / "artifacts")
    caller.shown("raft", "snapshot", "save", *backup)
    with closing(Cluster(tmp_path)) as restored:
        caller.shown("raft", "snapshot", "restore", *backup, "--data-dir", restored.data)
        restored.start_server()
        with Caller(restored) as other:
            other.shown("job", "get", "fragile.0", "--checkpoint", "--to", tmp_path / "got")
    assert tree(tmp_path / "got") == {"ckpt/state": "good\n"}

    (running.data / "artifacts" / job["stored_checkpoints"]["0"]["sha256"]).unlink()
    caller.api.jobs.retry("fragile")

    def verdict() -> dict[str, Any]:
        return running.get("/api/v1/jobs/fragile")["verdict"]

    eventually(lambda: verdict()["alarm"], within=PATIENCE, what=lambda: str(verdict()))
    reason = verdict()["reason"]
    assert "no server has the checkpoint of task 0" in reason
    for command in re.findall("`zlayerd (.*?)`", reason):
        caller.shown(*command.split())
    assert caller.ended("fragile")["run"]["state"] == "succeeded"


def test_a_retry_resumes_from_the_checkpoint_and_reruns_dependent_steps(
    caller: Caller, tmp_path: Path
) -> None:
    # Its first attempt exits with 0, and fails for lack of its output.
    script = "[ -e half ] && cp half whole; echo $TASK_INDEX >half"
    caller.declare("jobs", "prep", script, count=2, checkpoint=["half"], outputs=["whole"])
    caller.declare("jobs", "fit", "cat $TASK_NEEDS/prep/*/whole >m", needs=["prep"], outputs=["m"])
    last = caller.job("show", "cp $TASK_NEEDS/fit/0/m .", needs=["fit"], outputs=["m"])
    assert last["run"]["state"] == "cancelled"
    change = caller.api.jobs.retry("prep")
    assert {*change.revived} <= {("fit", 1), ("show", 1)}  # A stalled leader names fewer.

    def state() -> str:
        return caller.server.get("/api/v1/jobs/show")["run"]["state"]

    eventually(lambda: state() == "succeeded", within=PATIENCE, what=state)
    caller.api.jobs.fetch("show", tmp_path, 0, run=1)
    assert tree(tmp_path) == {"m": "0\n1\n"}

    # `job apply --wait` does not send the steps after one that fails.
    flaky = {"name": "flaky", "kind": "job", "exec": ["test", "-e", str(tmp_path / "fixed")]}
    report = {"name": "report", "kind": "job", "needs": ["flaky"], "exec": ["true"]}
    (tmp_path / "pipe.yaml").write_text(f"{json.dumps(flaky)}\n---\n{json.dumps(report)}")
    apply = ("job", "apply", "-f", tmp_path / "pipe.yaml", "--wait")
    code, _, err = caller.cli(*apply)
    advice = "not applied: report; once flaky has succeeded, apply the file again to run the rest"
    assert (code, err.endswith(advice)) == (3, True), err
    (tmp_path / "fixed").touch()
    caller.shown("job", "retry", "flaky", "--wait")
    code, _, err = caller.cli(*apply)
    assert (code, "flaky: unchanged" in err) == (0, True), err
    assert caller.ended("report")["run"]["state"] == "succeeded"


def test_only_the_chosen_tasks_run_with_the_new_code(caller: Caller, tmp_path: Path) -> None:
    job = {"name": "sweep", "kind": "job", "count": 3, "artifact": ".", "outputs": ["out"]}
    script = "echo old >out; [ $TASK_INDEX != 1 ]"
    declared = json.dumps(job | {"exec": ["sh", "task.sh"]})
    here = write_tree(tmp_path, {"job.json": declared, "task.sh": script})
    jobs, file = caller.api.jobs, here / "job.json"
    jobs.wait(jobs.apply(file), PATIENCE, check=False)
    (here / "task.sh").write_text("echo new >out")
    with pytest.raises(InvalidRequest, match="only: there is no task 3: the job has tasks 0 to 2"):
        jobs.apply(file, only=[1, 3])
    assert jobs.get("sweep").version == 1
    code, _, err = caller.cli("job", "apply", "-f", file, "--only", "failed", "--wait")
    assert (code, "running 1 of 3 tasks; the others carry over from run 1" in err) == (0, True), err
    (here / "task.sh").write_text("echo newer >out")
    jobs.wait(jobs.apply(file, only=[2]), PATIENCE)
    code, _, err = caller.cli("job", "get", "sweep", "--to", "results", cwd=here)
    assert tree(here / "results") == {"0/out": "old\n", "1/out": "new\n", "2/out": "newer\n"}
    assert (code, "list the results in .zlayerignore" in err) == (0, True), err

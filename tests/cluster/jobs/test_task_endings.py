"""How tasks end on real workers. Their programs exit with 0 on the stop signal, as many do.

The rows of "How a task ends" in docs/reference/jobs.md that need a lost node, a restore, a schedule
or the kernel are in the core's `job_tests/interruptions.rs` and the guard's `policy/tests.rs`.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.harness import Cluster, Process, cluster, end_guards, eventually, guards

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

JOBS = "/api/v1/jobs"
#: Notes its start. Until the file `go` is there it waits, and then it notes that it has finished.
TRAINS = (
    "trap 'exit 0' TERM; echo $TASK_INDEX $ZLAYER_FENCE $ZLAYER_NODE_ID >>starts;"
    " until [ -e go ]; do sleep 0.1 & wait; done; echo $TASK_INDEX >>finished"
)
#: The same as the function `train.main`.
FUNCTION = """
import os, pathlib, signal, sys, time

def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    with open("starts", "a") as file:
        print(0, os.environ["ZLAYER_FENCE"], os.environ["ZLAYER_NODE_ID"], file=file)
    while not os.path.exists("go"):
        time.sleep(0.1)
    pathlib.Path("finished").write_text("0")
"""
PROGRAMS: dict[str, dict[str, Any]] = {
    "shell": {"exec": ["sh", "-c", TRAINS]},
    "script": {"exec": ["sh", "-c", "trap 'exit 0' TERM; sh -c \"$0\" & wait", TRAINS]},
    "python": {"python": "train:main"},
    "gang": {"exec": ["sh", "-c", TRAINS], "gang": True, "count": 2},
}


@dataclass
class Fleet:
    """A server with the workers `a` and `b`."""

    cluster: Cluster
    workers: dict[str, Process]

    def apply(self, name: str, folder: Path, **keys: Any) -> dict[str, Any]:
        answer = self.cluster.client.put(f"{JOBS}/{name}", json={"workdir": str(folder), **keys})
        assert answer.is_success, answer.text
        return answer.json()

    def ended(self, name: str) -> dict[str, Any]:
        def look() -> dict[str, Any] | None:
            job = self.cluster.get(f"{JOBS}/{name}")
            return job if job["run"]["ended_ms"] else None

        return eventually(look, within=120, what=lambda: str(self.cluster.get(f"{JOBS}/{name}")))

    def node_id(self, name: str) -> int:
        return int(self.cluster.nodes()[name]["id"])

    def end_tasks_on(self, name: str, way: str) -> None:
        if way == "drain":
            self.cluster.cli("node", "drain", name, "--force")
            self.cluster.cli("node", "undrain", name)
        elif way == "worker":
            self.workers[name].terminate()
            self.workers[name] = self.cluster.start_worker(name, None, STOPS_AT_ONCE)
            self.cluster.wait_placeable(name, within=60)
        elif way == "guard":
            for guard in guards(self.cluster.root / name):
                guard.terminate()
        else:
            end_guards(self.cluster.root / name)


STOPS_AT_ONCE = ("--set", "services.stop_timeout=0")


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with cluster(tmp_path_factory.mktemp("ends")) as found:
        token = found.token(uses=2)
        workers = {name: found.start_worker(name, token, STOPS_AT_ONCE) for name in "ab"}
        found.wait_placeable("a", "b", within=60)
        yield Fleet(found, workers)


def starts(folder: Path, count: int) -> list[tuple[int, ...]]:
    """Wait for so many starts; return the task, fence and node of each."""

    def read() -> list[tuple[int, ...]] | None:
        lines = (folder / "starts").read_text().split("\n")[:-1]
        return [tuple(map(int, line.split())) for line in lines] if len(lines) >= count else None

    (folder / "starts").touch()
    return eventually(read, within=90, what=f"{count} starts")


@pytest.mark.parametrize(
    ("way", "program"),
    [
        ("drain", "script"),
        ("drain", "gang"),
        ("worker", "shell"),
        ("guard", "python"),
        ("killed-guard", "shell"),
    ],
)
def test_a_task_that_is_stopped_starts_again_under_a_higher_fence(
    fleet: Fleet, tmp_path: Path, way: str, program: str
) -> None:
    (tmp_path / "train.py").write_text(FUNCTION)
    name, count = f"{way}-{program}", PROGRAMS[program].get("count", 1)
    fleet.apply(name, tmp_path, **PROGRAMS[program])
    before = starts(tmp_path, count)
    fleet.end_tasks_on("a" if before[0][2] == fleet.node_id("a") else "b", way)
    after = starts(tmp_path, 2 * count)[count:]
    assert min(fence for _, fence, _ in after) > max(fence for _, fence, _ in before)
    (tmp_path / "go").touch()
    run = fleet.ended(name)["run"]
    assert (run["state"], run["retried"]) == ("succeeded", 0)
    assert len((tmp_path / "finished").read_text().split()) == count
    if cause := {"drain": "forced_drain", "worker": "worker_shutdown"}.get(way):
        assert f"ended earlier ({cause})" in fleet.cluster.cli_result("job", "ps", name).stderr


def test_a_drain_lets_the_task_finish_also_after_its_deadline(fleet: Fleet, tmp_path: Path) -> None:
    fleet.apply("patient", tmp_path, **PROGRAMS["shell"])
    ((_, _, node),) = starts(tmp_path, 1)
    drained = fleet.cluster.cli_result("node", "drain", str(node), "--deadline", "1s")
    (tmp_path / "go").touch()
    state = fleet.ended("patient")["run"]["state"]
    fleet.cluster.cli("node", "undrain", str(node))
    assert (drained.returncode, state, len(starts(tmp_path, 1))) == (3, "succeeded", 1)


def test_a_cancelled_run_is_cancelled_and_a_timeout_is_a_failure(
    fleet: Fleet, tmp_path: Path
) -> None:
    fleet.apply("fit", tmp_path, **PROGRAMS["shell"])
    starts(tmp_path, 1)
    assert fleet.cluster.client.post(f"{JOBS}/fit/cancel", json={}).is_success
    waited = fleet.cluster.cli_result("job", "wait", "fit")
    assert (waited.returncode, "run 1 cancelled, 0 of 1 done" in waited.stderr) == (3, True)
    fleet.apply("fit", tmp_path, timeout="500ms", **PROGRAMS["shell"])
    assert [failure["end"] for failure in fleet.ended("fit")["failures"]] == ["timed_out"]


def test_a_gang_names_the_rank_that_failed(fleet: Fleet, tmp_path: Path) -> None:
    script = f"[ $RANK = 2 ] && exit 7; {TRAINS}"
    fleet.apply("ranks", tmp_path, exec=["sh", "-c", script], gang=True, count=4)
    told = fleet.cluster.cli_result("job", "wait", "ranks").stderr
    assert "0 of 4 done, 4 failed: rank 2 failed, which ended the gang" in told
    assert "ranks: task 2: exit code 7\n" in told
    other = fleet.cluster.get(f"{JOBS}/ranks", task=0)["task"]
    assert other["text"] == "rank 2 failed: exit code 7"


def test_a_run_avoids_a_broken_node_and_reports_why(fleet: Fleet, tmp_path: Path) -> None:
    script = f"[ $ZLAYER_NODE_ID = {fleet.node_id('a')} ] || exit 2; {TRAINS}"
    keys = {"count": 8, "retries": 1, "place": {"max_per_node": 1}, "parallel": 2}
    fleet.apply("tiles", tmp_path, exec=["sh", "-c", script], **keys)
    eventually(
        lambda: fleet.cluster.get(f"{JOBS}/tiles")["run"]["retried"] >= 3,
        within=90,
        what="failures",
    )
    (tmp_path / "go").touch()
    assert fleet.ended("tiles")["run"]["state"] == "succeeded"
    why = "at least 3 tasks failed there and none succeeded (last failure: exit code 2)"
    assert f"node b was avoided: {why}" in fleet.cluster.cli("job", "ps", "tiles")


def test_a_task_goes_to_the_node_that_has_its_program(fleet: Fleet, tmp_path: Path) -> None:
    (tmp_path / f"on-{fleet.node_id('b')}").symlink_to("/bin/true")
    fleet.apply("lacking", tmp_path, exec=[f"{tmp_path}/on-${{ZLAYER_NODE_ID}}"], count=50)
    assert fleet.ended("lacking")["run"]["state"] == "succeeded"
    assert "started again" not in fleet.cluster.cli_result("job", "logs", "lacking").stderr


def test_apply_says_which_queued_run_it_cancels(fleet: Fleet, tmp_path: Path) -> None:
    waits = {"exec": ["true"], "select": "pool=none"}
    assert fleet.apply("shared", tmp_path, **waits)["cancelled"] == []
    (file := tmp_path / "job.yaml").write_text(
        "{name: shared, kind: job, exec: [env], select: pool=none}"
    )
    for flags, did in ((["--dry-run"], "would cancel"), ([], "cancelled")):
        told = fleet.cluster.cli_result("job", "apply", "-f", str(file), *flags).stderr
        assert f"shared: {did} run 1 (version 1), which was queued by " in told
        assert "`zlayerd job retry shared --run 1` queues it again" in told
    message = fleet.cluster.get(f"{JOBS}/shared", run=1)["run"]["message"]
    assert message.startswith("replaced by version 2, applied by ")
    assert fleet.apply("shared", tmp_path, **waits)["cancelled"] == [2]

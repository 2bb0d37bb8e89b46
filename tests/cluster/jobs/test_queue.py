"""Fair share, quotas, preemption and usage, on a real worker with two fake GPUs."""

import json
import shlex
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.clusters import configs
from tests.examples.blocks import blocks
from tests.examples.shell import Shell
from tests.fake_gpus import fake_two_gpus
from tests.harness import Cluster, cluster, eventually
from tests.patience import PATIENCE
from zlayer_native import blocking

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

PAGE = Path(__file__).parents[3] / "docs/guides/queue.md"
QUEUE = "/api/v1/queue"


@pytest.fixture(scope="module")
def with_gpus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("queue"), heartbeat_grace=600) as found:
        with pytest.MonkeyPatch.context() as patch:
            fake_two_gpus(tmp_path_factory.mktemp("nvml"), patch)
            found.start_worker("gpu1", found.token())
        found.wait_placeable("gpu1", within=PATIENCE)
        yield found


@pytest.fixture
def running(with_gpus: Cluster) -> Iterator[Cluster]:
    yield with_gpus
    for one in with_gpus.get(QUEUE)["items"]:
        path = f"/api/v1/{'jobs' if one['run'] else 'services'}/{one['name']}"
        with_gpus.client.delete(path, params={"project": one["project"]}).raise_for_status()
    eventually(lambda: not with_gpus.get(QUEUE)["held"]["devices"], within=PATIENCE, what="idle")


def member(running: Cluster, project: str, *settings: str) -> blocking.RemoteConnection:
    """Makes a project, and connects with a token of the same name."""
    running.cli("project", "create", project, *settings)
    file = str(running.root / f"{project}.token")
    words = ("--scope", "operate", "--project", project, "--out", file)
    running.cli("api-token", "create", project, *words)
    return blocking.connect(running.url, token_file=file)


def work(name: str, gpus: float, script: str = "exec sleep 3600", **keys: Any) -> dict[str, Any]:
    resources = {"devices": {"gpu": gpus}}
    return {"name": name, "exec": ["sh", "-c", script], "resources": resources, **keys}


def test_two_people_share_two_gpus_as_the_guide_says(running: Cluster, tmp_path: Path) -> None:
    gate = tmp_path / "gate"
    # One GPU is never given back, so Ada has to get whichever is free first.
    task = f"until [ -e {gate} ] && [ $TASK_INDEX != 1 ]; do sleep 0.1; done; sleep 1"
    (block,) = blocks(PAGE.read_text())
    with Shell(tmp_path, running) as shell:
        for command in block.commands:
            if "job wait" in command.text:
                gate.touch()
            typed = command.text.replace("sleep 60", f"sh -c {shlex.quote(task)}")
            shown = command.printed.replace("sleep 60", f"sh -c {task}"[:24] + "…")
            printed = shell.run(replace(command, text=typed, printed=shown))
            if command.printed:
                assert printed.index("1    lab      ada") < printed.index("2    lab      bob")
    ada, bob = (line.split() for line in printed.splitlines()[1:3])
    assert (ada[:2], bob[:2]) == (["lab", "ada"], ["lab", "bob"])
    assert 0 < float(ada[-1]) < float(bob[-1])
    for filters, names in [
        (["--owner", "ada"], ["train"]),
        (["--active"], ["sweep"]),
        (["--state", "succeeded", "--limit", "1"], ["train"]),
    ]:
        assert running.cli("job", "ls", "--project", "lab", "-o", "name", *filters).split() == names
    (found,) = running.get("/api/v1/jobs", project="lab", owner="bob")["items"]
    assert (found["name"], found["resources"]["devices"]) == ("sweep", {"gpu": 1000})
    assert found["run"]["succeeded"] < 50


def test_a_project_sees_its_own_entries_and_only_demand_within_a_quota_counts(
    running: Cluster,
) -> None:
    with member(running, "red", "--quota", "gpu=1") as red, member(running, "blue") as blue:
        with pytest.raises(zl.InvalidRequest, match="project red: gpu: wants 2, quota 1"):
            red.jobs.apply(work("large", 2))
        assert red.jobs.list() == []
        red.services.apply(work("hidden", 1))
        red.jobs.apply(work("capped", 1))
        blue.jobs.apply(work("wide", 1, count=4))
        (wide,) = blue.queue()
        assert (wide.owner, wide.resources, wide.running, wide.waiting) == (
            "blue",
            {"gpu": 1},
            1,
            3,
        )
        assert (wide.command, wide.nodes) == ("sh -c exec sleep 3600", ("gpu1",))
        assert "held by other tasks of this job and project red" in wide.reason
        (capped,) = red.queue(waiting=True)
        assert capped.reason.endswith("quota of project red: gpu: wants 1, 1 of 1 in use")
        assert [one.project for one in red.usage_report()] == ["red"]
    everything = json.loads(running.cli("queue", "-o", "json"))
    assert {one["name"] for one in everything["items"]} == {"hidden", "capped", "wide"}
    assert [len(running.get(QUEUE, offset=at, limit=2)["items"]) for at in (0, 2, 4)] == [2, 1, 0]
    for project, gpus in [("red", 0), ("blue", 3)]:
        assert (
            running.metric(f'zlayer_unplaced_demand{{project="{project}",resource="gpu"}}') == gpus
        )
    assert "there is no project green" in running.cli_result("queue", "--project", "green").stderr


def test_a_short_job_backfills_and_the_large_one_keeps_its_expected_start(running: Cluster) -> None:
    with member(running, "gap") as gap:
        gap.jobs.apply(work("first", 1, timeout="1h"))
        gap.jobs.apply(work("large", 2))
        gap.jobs.apply(work("long", 1, timeout="2h"))
        gap.jobs.apply(work("short", 1, "true", timeout="10m"))
        running.cli("job", "wait", "short", "--project", "gap")
        large, long = gap.queue(waiting=True)
    runs = {job["name"]: job["run"] for job in running.get("/api/v1/jobs", project="gap")["items"]}
    assert large.expected_start_ms == runs["first"]["started_ms"] + 3_600_000
    assert large.expected_start_ms == runs["large"]["expected_start_ms"]
    assert (long.name, long.running, long.expected_start_ms) == ("long", 0, None)
    header, row, *_ = running.cli("queue", "--waiting").splitlines()
    assert row[header.index("START") :].startswith("in 5")


def test_a_preempted_task_saves_its_work_and_resumes_without_a_retry(
    running: Cluster, tmp_path: Path
) -> None:
    saved, started = tmp_path / "saved", tmp_path / "started"
    script = (
        f"[ -e {saved} ] && exit; trap 'touch {saved}' TERM; touch {started}; sleep 3600 & wait"
    )
    running.cli("run", "-d", "--name", "low", "--preemptible", "--gpu", "2", "sh", "-c", script)
    eventually(started.exists, within=PATIENCE, what="it starts")
    with blocking.connect(running.url, token_file=running.data / "admin.token") as admin:
        admin.jobs.wait(admin.jobs.apply(work("high", 1, f"test -e {saved}", priority=1)), PATIENCE)
        run = admin.jobs.wait("low", PATIENCE).run
    assert (run.state, run.retried) == ("succeeded", 0)
    assert any("preempted" in note for note in run.notes)


def test_an_embedded_cluster_has_the_queue_too(tmp_path: Path) -> None:
    (config,) = configs("single-node", tmp_path)
    with blocking.Cluster.open(config) as own:
        own.wait_ready(timeout=PATIENCE)
        own.jobs.apply(work("large", 64))
        assert [(one.position, one.name) for one in own.queue()] == [(1, "large")]
        assert own.usage_report() == []


@pytest.mark.slow
def test_backlogged_projects_get_shares_in_proportion_to_their_weights(
    running: Cluster, tmp_path: Path
) -> None:
    done, shares = tmp_path / "done", {"one": 1, "other": 1, "double": 2}
    done.touch()
    members = {name: member(running, name, "--weight", str(part)) for name, part in shares.items()}
    for name, connection in members.items():
        with connection:
            connection.jobs.apply(work("full", 0.5, f"sleep 0.5; echo {name} >>{done}", count=9999))
    eventually(lambda: len(done.read_text().split()) >= 400, within=300, what="400 tasks")
    counts = Counter(done.read_text().split()[:400])
    print(counts)
    assert counts == pytest.approx({name: 100 * part for name, part in shares.items()}, rel=0.1)


def test_a_job_selects_a_gpu_model_and_an_oversized_job_is_flagged_before_its_needs_end(
    running: Cluster,
) -> None:
    (node,) = running.get("/api/v1/cluster/nodes", label="zlayer.io/gpu-model=L40S")["items"]
    assert node["labels"] == {"zlayer.io/gpu-model": "L40S"}
    with member(running, "models") as lab:
        lab.jobs.wait(lab.jobs.apply(work("fits", 1, "true", select="zlayer.io/gpu-model=L40S")))
        lab.jobs.apply(work("first", 1))
        lab.jobs.apply(work("large", 3, needs=["first"]))
        (large,) = (one for one in lab.queue() if one.name == "large")
        assert "no node can run it" in large.reason

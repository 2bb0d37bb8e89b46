"""Single tasks on real workers: cancelled, requeued, needed, and listed.

The decisions are tested in the core's `job_tests/single_tasks.rs`.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.harness import Cluster, cluster, eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.client.http.paging import read_list
from zlayer_native.errors import InvalidRequest

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

JOBS = "/api/v1/jobs"
#: Notes each start, and why it is stopped. It runs until the file `go` is there.
WAITS = (
    "trap 'cat $REPLICA_FILES/.stop-cause >>causes; exit' TERM;"
    " touch started.$TASK_INDEX.$TASK_RESTARTS; until [ -e go ]; do sleep 0.1 & wait; done"
)


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("tasks")) as found:
        token = found.token(uses=2)
        for name in "ab":
            found.start_worker(name, token)
        found.wait_placeable("a", "b", within=PATIENCE)
        yield found


@pytest.fixture
def jobs(running: Cluster) -> Iterator[Any]:
    with blocking.connect(running.url, token_file=running.admin_token) as connection:
        yield connection.jobs


def job(name: str, script: str, **keys: Any) -> dict[str, Any]:
    return {"name": name, "kind": "job", "exec": ["sh", "-c", script], **keys}


def rows(running: Cluster, name: str) -> list[dict[str, Any]]:
    (item,) = running.client.get(f"{JOBS}?tasks=true&names={name},unknown").json()["items"]
    return [*item["tasks"]]


def test_tasks_are_requeued_and_cancelled_while_the_others_go_on(
    running: Cluster, jobs: Any, tmp_path: Path
) -> None:
    def wait_for(file: str) -> None:
        eventually((tmp_path / file).exists, within=PATIENCE, what=file)

    keys = {"workdir": str(tmp_path), "files": {"any": {"text": "x"}}, "resources": {"cpu": 0.1}}
    place = {"exclude": [running.nodes()["a"]["id"]]}
    jobs.apply(job("sweep", WAITS, count=6, parallel=2, place=place, **keys))
    needs = {"needs": ["sweep"], "needs_tasks": {"sweep": [1, "4-5"]}}
    jobs.apply(job("next", "true", needs_end={"sweep": "any"}, **needs))
    assert jobs.get("next").job.needs_tasks == {"sweep": "1,4-5"}
    wait_for("started.0.0")
    wait_for("started.1.0")
    assert running.nodes()["b"]["reserved"]["cpu_millicores"] == 200
    assert "reserved_by_services" not in running.nodes()["b"]
    assert "excluded by place.exclude" in running.cli("job", "ps", "sweep", "--why")

    running.cli("job", "requeue", "sweep", "--task", "1")
    wait_for("started.1.1")
    assert re.search(r"^ *1 +1 +1 +b ", running.cli("job", "ps", "sweep"), re.MULTILINE)
    running.cli("job", "cancel", "sweep", "--task", "1")
    jobs.cancel("sweep", tasks=[4, 5])
    jobs.wait("next", PATIENCE)
    assert (tmp_path / "causes").read_text() == "requeued\ncancelled\n"
    first, second, *_, last = rows(running, "sweep")
    assert (first["state"], first["node_name"], "ended_ms" in first) == ("running", "b", False)
    assert (second["state"], second["restarts"]) == ("cancelled", 1)
    assert last == {"first": 4, "last": 5, "state": "cancelled", "end": "cancelled"}

    with pytest.raises(InvalidRequest, match="there is no task 6"):
        jobs.requeue("sweep", tasks="6")
    with pytest.raises(InvalidRequest, match="expected indexes"):
        jobs.cancel("sweep", tasks=[])  # It must not stand for all.
    assert running.cli_result("job", "cancel", "sweep", "--task", "").returncode == 2
    (tmp_path / "go").touch()
    run = jobs.wait("sweep", PATIENCE, check=False).run
    assert (run.state, run.succeeded, run.restarted) == ("cancelled", 3, 1)


def test_a_member_requeues_its_gang_with_an_exit_code(running: Cluster, jobs: Any) -> None:
    script = "[ $TASK_RESTARTS = 1 ] || { [ $RANK = 0 ] && exit 75; sleep 600; }"
    place = {"nodes": [running.nodes()[name]["id"] for name in "ab"], "max_per_node": 1}
    change = jobs.apply(job("train", script, gang=True, count=2, requeue_on=[75], place=place))
    assert jobs.wait(change, PATIENCE).run.retried == 0
    ranks = {(row["state"], row["node_name"], row["restarts"]) for row in rows(running, "train")}
    assert ranks == {("succeeded", "a", 1), ("succeeded", "b", 1)}


def test_tables_have_the_names_and_indices_of_scripts(running: Cluster, jobs: Any) -> None:
    keys = {"count": 4, "temporary": True, "env": {"SBATCH_JOB_ARRAY": "3-9:3,20%2", "OTHER": ""}}
    for name in ("10", "9"):
        declared = job(name, "exit $((TASK_INDEX % 2))", **keys)
        assert running.client.put(f"{JOBS}/{name}?message=align", json=declared).is_success
        ended_ms = jobs.wait(name, PATIENCE, check=False).run.ended_ms
    assert re.findall(r"^(\d+) +align ", running.cli("job", "ls"), re.MULTILINE) == ["9", "10"]
    assert re.search(r"exit code 1 +1,3 +6,20 ", running.cli("job", "ps", "9"))
    assert "(array index 6,20)" in running.cli_result("job", "wait", "9").stderr

    query = f"names=9,10&tasks=true&env_prefix=SBATCH_&ended_since_ms={ended_ms}"
    (item,) = running.client.get(f"{JOBS}?{query}").json()["items"]
    assert (item["name"], [*item["declared"]["env"]]) == ("9", ["SBATCH_JOB_ARRAY"])
    assert [row.get("end") for row in item["tasks"]] == [None, {"exit": 1}] * 2
    assert all(row["started_ms"] <= row["ended_ms"] <= ended_ms for row in item["tasks"])
    assert running.client.get(f"{JOBS}?names=9,10&active=true").json()["items"] == []
    assert running.client.get(f"{JOBS}?tasks=true&q=9").status_code == 400


def test_a_listing_continues_after_a_page_that_was_cut_for_its_size(
    running: Cluster, jobs: Any
) -> None:
    class Pages:
        def get(self, path: str, query: Any) -> Any:
            return running.client.get(path, params=query).json()

    for name in ("wide-a", "wide-b"):
        jobs.apply(job(name, "true", count=8000, select="nowhere"))
    jobs.cancel("wide-a", tasks=range(0, 8000, 2))
    query = {"names": "wide-a,wide-b", "tasks": "true"}
    assert "after=wide-a" in running.client.get(JOBS, params=query).headers["link"]
    api: Any = Pages()
    listed = read_list(
        JOBS,
        lambda after, size: api.get(JOBS, {"after": after, "limit": size, **query}),
        first="",
        last_id=lambda page: page["items"][-1]["name"],
    )
    assert [len(item["tasks"]) for item in listed["items"]] == [8000, 1]


def test_a_project_sets_limits_and_preemption(running: Cluster) -> None:
    running.cli("project", "create", "strict", "--hard-limits", "--default", "memory=64MiB")
    running.cli("project", "update", "strict", "--preemptible")
    with blocking.connect(running.url, token_file=running.admin_token, project="strict") as strict:
        strict.jobs.apply(job("bounded", "true", select="nowhere"))
        stored = strict.jobs.get("bounded").job
    assert (stored.resources.limit, stored.preemptible) == ("hard", True)
    assert running.client.get(f"{JOBS}?names=bounded,strict..bounded").json()["items"] == []

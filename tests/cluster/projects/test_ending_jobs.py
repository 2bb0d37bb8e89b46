"""Any task can be ended, many jobs removed at once, and what `apply` accepts also starts."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.projects.team import Person, team
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.errors import InvalidRequest, JobFailed, JobNotFound

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def admin() -> Iterator[Person]:
    with team() as (_, person):
        yield person


def jobs_of(person: Person) -> set[str]:
    return {job["name"] for job in person.ask("GET", "jobs")["items"] if not job["removing"]}


@pytest.mark.parametrize("before", ["nothing", "cancel", "remove"])
def test_an_admin_kills_a_task_that_ignores_its_signal(
    admin: Person, tmp_path: Path, before: str
) -> None:
    admin.ask("POST", "projects", {"name": before, "max_time_ms": 86_400_000})
    ada = admin.invite(f"ada-{before}", before)
    script = f"cd {tmp_path}; trap 'touch asked' TERM; echo $$ >new; mv new pid"
    command = ["sh", "-c", f"{script}; while :; do sleep 0.2; done"]
    change = ada.api.jobs.apply({"name": "deaf", "exec": command, "stop": {"timeout": "30d"}})
    assert f"stop.timeout is cut from 30d to 1d, the --max-time of project {before}" in change.notes
    assert ada.api.jobs.get("deaf").job.stop.timeout == "1d"
    eventually((tmp_path / "pid").exists, within=PATIENCE, what="the task runs")
    if before != "nothing":
        getattr(ada.api.jobs, before)("deaf")
        eventually((tmp_path / "asked").exists, within=PATIENCE, what="it got its signal")
    code, printed = admin.cli("job", "cancel", f"{before}/deaf", "--now", "--force", "--wait")
    assert code == 0, printed
    assert not Path("/proc", (tmp_path / "pid").read_text().strip()).exists()


def test_jobs_are_removed_by_name_owner_and_end(admin: Person) -> None:
    admin.ask("POST", "projects", {"name": "lab"})
    ada, bob = admin.invite("ada", "lab"), admin.invite("bob", "lab")
    for person, name in ((ada, "a1"), (ada, "a2"), (bob, "b1"), (admin, "elsewhere")):
        person.run(name, "true")
    ada.api.jobs.apply({"name": "busy", "exec": ["sleep", "900"]})
    ada.api.jobs.apply({"name": "yearly", "exec": ["true"], "schedule": {"cron": "0 0 29 2 *"}})
    with pytest.raises(InvalidRequest):
        ada.api.jobs.remove_many()
    with pytest.raises(JobNotFound):
        ada.api.jobs.remove_many(["a1", "typo"])
    assert ada.api.jobs.remove_many([], ended=True) == []
    assert ada.http.delete("/api/v1/jobs/a1?if_revision=1").json()["code"] == "revision_mismatch"

    assert admin.cli("job", "rm", "--ended", "--owner", "ada", "--project", "lab", "-y")[0] == 0
    assert jobs_of(ada) == {"b1", "busy", "yearly"}
    assert [change.name for change in bob.api.jobs.remove_many(ended=True)] == ["b1"]
    code, printed = ada.cli("job", "rm", "busy", "typo", "yearly", "--yes", "--wait")
    assert (code, "typo" in printed, jobs_of(ada)) == (4, True, set()), printed
    assert "elsewhere" in jobs_of(admin)


def test_a_port_with_a_dot_and_many_variables_reach_the_task(admin: Person) -> None:
    keys = {"ports": {"a.b": "auto"}, "env": {f"V{number}": "x" for number in range(3000)}}
    assert admin.run("odd", 'test "$PORT_A_B" -gt 0; echo $V2999', **keys) == ["x"]


def test_a_limit_of_processes_is_set_or_fails_the_start(admin: Person) -> None:
    script = "cat /sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/pids.max || true"
    try:
        outcome = admin.run("few", script, resources={"pids": 77})
    except JobFailed as error:
        outcome = [str(error)]
    assert outcome == ["77"] or "resources.pids is not enforced" in outcome[0]
    assert admin.api.jobs.get("few").job.resources.pids == 77


@pytest.mark.parametrize(
    ("body", "field"),
    [
        (rb'{"exec": ["\ud800"]}', "exec"),
        (rb'{"exec": ["true"], "files": {"a": {"text": "\uDFFF"}}}', "files.a.text"),
        (rb'{"exec": ["true"], "env": {"\udc80": "1"}}', r"env.\udc80"),
        (rb'{"exec": ["\ud83d\ude00", "\\ud800"]}', None),
    ],
)
def test_an_unpaired_surrogate_is_refused_by_its_field(
    admin: Person, body: bytes, field: str | None
) -> None:
    headers = {"content-type": "application/json"}
    answer = admin.http.put("/api/v1/jobs/text?dry_run=true", content=body, headers=headers)
    assert answer.status_code == (400 if field else 200), answer.text
    assert not field or answer.json()["detail"].startswith(f"{field}: expected valid Unicode")

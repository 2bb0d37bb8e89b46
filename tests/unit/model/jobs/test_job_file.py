"""The job file: its keys, its errors, the core's form of it, and its page in the docs."""

from pathlib import Path

import pytest

from tests.unit.model.services.documented_keys import defaults, documented
from zlayer_native.errors import ConfigError
from zlayer_native.model.generated.spec import JobSpec
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.reading import read_jobs
from zlayer_native.model.jobs.spec import _fields, job_declaration_of, job_to_spec
from zlayer_native.model.services import read_services
from zlayer_native.model.services.advice import advise
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.services.refusals import refusals
from zlayer_native.model.workload.messages import OWN_KEYS

PAGE = (Path(__file__).parents[4] / "docs/guides/jobs.md").read_text()
HEAD = "name: a\nkind: job\nexec: [a]\n"


def written(tmp_path: Path, text: str) -> str:
    (file := tmp_path / "job.yaml").write_text(text)
    return str(file)


@pytest.mark.parametrize(
    ("text", "told"),
    [
        (f"{HEAD}requeue_on: [0]", "0 is out of range"),
        (f"{HEAD}needs_tasks: {{b: 3}}", "b is not in needs"),
        (f"{HEAD}needs: b\nneeds_tasks: {{b: []}}", "indexes and ranges such as 3,5-7"),
        (f"{HEAD}count: 10000001", "4: count: 10000001 is out of range"),
        (f"{HEAD}count: 0", "4: count: 0 is out of range"),
        (f"{HEAD}gang: true\ncount: 2001", "5: count: a gang of 2001 tasks is too large"),
        (f"{HEAD}gang: true\ncount: 4\nparallel: 2", "6: parallel: all 4 tasks of a gang"),
        (f"{HEAD}timeout: 0", "4: timeout: "),
        (f"{HEAD}replicas: 3", "4: replicas: unknown key, did you mean count?"),
        (f"{HEAD}backoffLimit: 3", "4: backoffLimit: unknown key, did you mean retries?"),
        (f"{HEAD}restart: never", "4: restart: only a service has it"),
        (f"{HEAD}schedule: {{zone: UTC}}", "4: schedule.cron: missing"),
        (f"{HEAD}schedule: {{cron: x, timeZone: UTC}}", "did you mean zone?"),
        (f"{HEAD}schedule: '@daily'\ntemporary: true", "5: temporary: a job with a schedule"),
        (f"{HEAD}place: {{affinity: pin}}", "4: place.affinity: tasks can't be pinned"),
        ("name: a\nkind: job", "exec: there is nothing to run"),
        ("name: a\nexec: [a]\nreplicas: 2", "1: kind: missing (expected kind: job; use `zlayerd"),
        ("name: a\nkind: per_node\nhealth: {tcp: true}", "2: kind: this is a service"),
    ],
)
def test_a_mistake_is_one_problem_with_its_line(tmp_path: Path, text: str, told: str) -> None:
    with pytest.raises(ConfigError) as raised:
        read_jobs(written(tmp_path, text))
    (problem,) = raised.value.problems
    assert told in problem


def test_a_job_file_is_rejected_as_a_service(tmp_path: Path) -> None:
    with pytest.raises(ConfigError) as raised:
        read_services(written(tmp_path, f"{HEAD}count: 3\nretries: 1"))
    (problem,) = raised.value.problems
    assert "2: kind: this is a job" in problem
    assert "zlayerd job apply" in problem


def test_a_shown_job_can_be_declared_again() -> None:
    job = Job(
        name="a",
        python="a:main",
        count=9,
        retries=2,
        timeout=90,
        priority=-1,
        backoff={"delay": "250ms"},
        schedule="@daily",
        resources={"cpu": "500m"},
        place={"affinity": "pack"},
    )
    spec = job_to_spec(job)
    assert (spec["kind"], spec["restart"]["delay_ms"]) == ("job", 250)
    assert (spec["job"]["timeout_ms"], spec["job"]["schedule"]["catch_up_ms"]) == (
        90_000,
        3_600_000,
    )
    assert Job(**job_declaration_of("a", spec)).model_dump() == job.model_dump()


def test_only_a_gang_has_ranks() -> None:
    words = ["train", "${TASK_INDEX}", "${RANK}"]
    assert refusals(Job(name="a", exec=words, gang=True)) == []
    ((key, reason),) = refusals(Job(name="a", exec=words))
    assert (key, reason.split()[0]) == ("exec", "${RANK}")


def test_the_file_and_the_core_have_the_same_keys() -> None:
    assert {field for _, field in _fields()} == JobSpec.__annotations__.keys() - {
        "only"
    }  # Of a request.


def test_the_page_has_every_key_and_its_default(tmp_path: Path) -> None:
    assert documented("Jobs") == defaults(Job)
    (example,) = read_jobs(written(tmp_path, PAGE.partition("```yaml\n")[2].partition("```")[0]))
    assert advise(example) == []


@pytest.mark.parametrize(
    ("place", "affinity"),
    [
        ({}, "auto"),
        ({"max_per_node": 1}, "auto"),
        ({"affinity": "spread"}, "spread"),
        ({"over": "zone"}, "spread"),
    ],
)
def test_a_job_keeps_gpus_usable_unless_it_says_how_to_spread(
    place: dict[str, object], affinity: str
) -> None:
    spec = job_to_spec(Job(name="a", exec=["a"], place=place))
    assert spec["place"]["affinity"] == affinity
    assert job_to_spec(Job(**job_declaration_of("a", spec))) == spec
    job = Job(name="a", exec=["a"], place=place)
    assert job_to_spec(Job(**job.model_dump())) == spec
    assert job.model_dump(exclude_unset=True)["place"] == place


def test_each_key_of_only_one_kind_is_known_as_such() -> None:
    of_jobs, of_services = {*Job.model_fields}, {*Service.model_fields}
    assert {*OWN_KEYS["job"]} == of_jobs - of_services
    assert {*OWN_KEYS["service"]} == of_services - of_jobs

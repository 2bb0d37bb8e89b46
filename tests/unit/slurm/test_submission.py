"""What `sbatch` sends: in mode `static`, for dependencies, and for a folder behind a link."""

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from tests.unit.slurm.job_requests import request
from zlayer_native.errors import ApiError, ConfigError
from zlayer_native.slurm.facts import read_facts
from zlayer_native.slurm.submission import Submission


def server(secrets: set[str], *, can_share: bool) -> Mock:
    def store(path: str, body: dict[str, Any]) -> dict[str, Any]:
        if "deduplicate" in body and not can_share:
            raise ApiError("deduplicate: unknown field", status=400, code="invalid_request")
        if "for_job" in body:
            secrets.add(path)
        return {"name": path, "changed": True, "revision": 7}

    def show(number: str, **_query: object) -> dict[str, Any]:
        if int(number) > 2000:
            raise ApiError("no such job", status=404, code="job_not_found")
        env = {"SBATCH_JOB_ARRAY": "1-9:2,20%4"} if number == "7" else {}
        return {"removing": False, "spec": {"env": env}}

    api = Mock(secrets_put=store, values_put=store, jobs_show=show, project="")
    api.repeatable.return_value = api
    api.sign_in_whoami.return_value = {}
    api.nodes_index.return_value = api.jobs_index.return_value = {"items": []}
    return api


def sent(typed: str, project: str = "") -> dict[str, Any]:
    api = server(set(), can_share=True)
    api.project = project
    Submission(api, request(typed=typed)).submit()
    return api.jobs_apply.call_args.args[1]


def test_a_cluster_that_shares_no_secrets_gets_one_secret_with_all_variables() -> None:
    api = server(secrets := set[str](), can_share=False)
    Submission(api, request(A="1")).submit()
    files = api.jobs_apply.call_args.args[1]["files"]
    assert secrets == {files["plan"]["secret"], files["sbatch"]["secret"]}


def test_a_secret_that_went_with_its_last_job_is_stored_again() -> None:
    api = server(secrets := set[str](), can_share=True)
    gone = ApiError("files.variables: there is no secret job-1", status=400, code="invalid")
    api.jobs_apply.side_effect = [gone, {}]
    assert Submission(api, request(A="1")).submit() == ("7", {})
    assert len(secrets) == 6


def test_a_dependency_names_tasks_by_their_indices_or_their_own_ids() -> None:
    job = sent("-d afterany:7_3:7_5:70000020,afterok:8")
    assert (job["needs"], job["needs_end"]) == (["7", "8"], {"7": "any"})
    assert job["needs_tasks"] == {"7": "1-2,5"}
    assert "needs_tasks" not in sent("-d afterok:7_3:7")
    assert len(sent(f"-d afterok:{':'.join(map(str, range(1000)))}")["needs"]) == 1000


@pytest.mark.parametrize(
    ("jobs", "part"),
    [
        ("7_2", "job 7 has no task with the index 2"),
        ("8_0", "job 8 has no array indices"),
        ("80000000", "there is no job 80000000"),
        ("7_1,afternotok:7_3", "one kind of dependency"),
        pytest.param(":".join(map(str, range(1001))), "at most 1,000 jobs", id="too many"),
    ],
)
def test_a_dependency_that_cannot_be_kept_is_refused(jobs: str, part: str) -> None:
    with pytest.raises(ConfigError, match=part):
        sent(f"-d afterok:{jobs}")


def test_facts_stay_text() -> None:
    comment = "é ${REPLICA_FILES} \\u0041 \udcff\n"
    env = sent(f"--comment '{comment}'")["env"]
    assert b"$" not in "".join(env.values()).encode()
    assert read_facts(env)["comment"] == comment


def test_a_users_link_is_resolved_only_for_a_project(tmp_path: Path) -> None:
    (link := tmp_path / "scratch").symlink_to("disk")
    assert sent(f"-D {link}/run", "lab")["workdir"] == f"{tmp_path.resolve()}/disk/run"
    assert sent(f"-D {link}/run")["workdir"] == f"{link}/run"

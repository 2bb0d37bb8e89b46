"""What `sbatch` does when a server can't share secrets, or has just removed a shared one."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

from tests.unit.client.slurm.test_reading import request
from zlayer_native.client.slurm.submission import Submission
from zlayer_native.errors import ApiError


def server(secrets: set[str], *, can_share: bool) -> Mock:
    def store(path: str, body: dict[str, Any]) -> dict[str, Any]:
        if "deduplicate" in body and not can_share:
            raise ApiError("deduplicate: unknown field", status=400, code="invalid_request")
        if "for_job" in body:
            secrets.add(path)
        return {"name": path, "changed": True, "revision": 7}

    return Mock(put_repeatable=store, get=Mock(return_value={}))


def test_an_older_server_gets_one_secret_with_all_variables() -> None:
    api = server(secrets := set[str](), can_share=False)
    Submission(api, request(A="1")).submit()
    files = api.put.call_args.args[1]["files"]
    assert [*files["sbatch"]] == ["text"]
    assert secrets == {files["plan"]["secret"]}


def test_a_secret_that_went_with_its_last_job_is_stored_again() -> None:
    api = server(secrets := set[str](), can_share=True)
    gone = ApiError("files.variables: there is no secret job-1", status=400, code="invalid")
    api.put.side_effect = [gone, {}]
    assert Submission(api, request(A="1")).submit() == ("7", {})
    assert len(secrets) == 6

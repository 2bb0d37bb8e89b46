"""Jobs in mode `static`, where each node has its own copy of their runs."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

JOB = "/api/v1/jobs/array"


def test_an_array_runs_and_gangs_and_schedules_are_refused(tmp_path: Path) -> None:
    with closing(StaticNodes(tmp_path, count=2, threshold=60)) as nodes:
        nodes.form()
        follower = nodes[2]
        job = {
            "count": 40,
            "parallel": 4,
            "exec": ["sh", "-c", "echo $TASK_INDEX >>ran"],
            "workdir": str(tmp_path),
        }
        for keys in ({"gang": True, "count": 4}, {"schedule": {"cron": "@daily"}}):
            refused = follower.client.put(JOB, json=job | keys)
            assert refused.is_client_error
            assert "act_with" in refused.text

        assert follower.client.put(JOB, json=job).status_code == 201
        eventually(
            lambda: follower.get(JOB)["run"]["state"] == "succeeded",
            within=PATIENCE,
            what=lambda: str(follower.get(JOB)),
        )
        assert sorted(map(int, (tmp_path / "ran").read_text().split())) == list(range(40))
        eventually(
            lambda: "run_succeeded" in {event["kind"] for event in follower.events(0)},
            within=PATIENCE,
            what="the follower's copy of the finished run",
        )
        shared = {"value": "eA==", "for_job": True, "deduplicate": True}
        assert "not in mode static" in follower.client.put("/api/v1/secrets/a", json=shared).text

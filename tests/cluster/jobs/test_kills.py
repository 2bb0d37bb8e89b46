"""An array runs while leaders are killed and workers are lost. `JOB_TASKS` sets its size."""

import os
from collections import defaultdict
from pathlib import Path

import pytest

from tests.cluster.jobs.killed_fleet import FAULTS, JOB, Fleet, highest_started, look
from tests.cluster.support.servers import servers
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(1800)]

TASKS = int(os.environ.get("JOB_TASKS", "10000"))
#: Each task writes a line, and then waits until the faults before its index have happened, so that
#: the run outlasts them on a machine of any speed. Every hundredth task fails.
SCRIPT = f"""
echo $TASK_INDEX $ZLAYER_NODE_ID $ZLAYER_FENCE $TASK_ATTEMPT >>ran
until [ -e open-$((TASK_INDEX * {len(FAULTS) + 1} / TASK_COUNT)) ]; do sleep 0.05; done
[ $((TASK_INDEX % 100)) != 99 ]
"""


def test_each_task_has_one_outcome_and_only_those_of_lost_nodes_ran_twice(tmp_path: Path) -> None:
    (ran := tmp_path / "ran").touch()
    with servers(tmp_path, failover_heartbeat_ttl=30) as cluster:
        fleet, leader = Fleet(cluster), cluster.leader()
        for _ in range(3):
            fleet.add()
        eventually(
            lambda: leader.status()["workers"]["Ready"] == 3, within=PATIENCE, what="workers"
        )
        job = {
            "count": TASKS,
            "parallel": 6,
            "exec": ["sh", "-c", SCRIPT],
            "workdir": str(tmp_path),
            "disconnect": {"lost_after": "10s"},
        }
        assert leader.client.put(JOB, json=job).status_code == 201

        for stage, fault in enumerate(FAULTS):
            (tmp_path / f"open-{stage}").touch()
            middle = TASKS * (2 * stage + 1) // (2 * (len(FAULTS) + 1))
            eventually(
                lambda middle=middle: highest_started(ran) >= middle,
                within=300,
                what=lambda: f"tasks before the next fault: {look(cluster)}",
            )
            if fault == "leader":
                (killed := cluster.leader()).kill()
                cluster.leader()
                cluster.restart(killed)
            else:
                (fleet.lose_node if fault == "node" else fleet.restart_daemon)()
        (tmp_path / f"open-{len(FAULTS)}").touch()
        eventually(
            lambda: look(cluster).get("run", {}).get("ended_ms"),
            within=600,
            what=lambda: f"the end of the run: {look(cluster)}",
        )
        found = eventually(lambda: look(cluster), within=PATIENCE, what="the job")

    failing = list(range(99, TASKS, 100))
    outcomes = [found["run"][key] for key in ("succeeded", "failed", "running", "pending")]
    assert outcomes == [TASKS - len(failing), len(failing), 0, 0]
    recorded = [pair for failure in found["failures"] for pair in failure["tasks"]]
    assert recorded == [[task, task] for task in failing[:100]]

    starts = defaultdict(list)
    for line in ran.read_text().splitlines():
        task, node, fence, attempt = map(int, line.split())
        assert attempt == 1, f"a fault cost task {task} a retry"
        starts[task].append((fence, node))
    assert sorted(starts) == list(range(TASKS))
    for task, each in starts.items():
        fences = [fence for fence, _ in each]
        assert fences == sorted(set(fences)), (
            f"task {task} ran again without a higher fence: {each}"
        )
        assert {node for _, node in each[:-1]} <= fleet.lost, f"task {task} ran again: {each}"

"""Tasks store outputs while leaders and workers are killed. `OUTPUT_TASKS` sets their number."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from tests.cluster.inside.caller import Caller, ServersWithLimits, tree
from tests.cluster.jobs.killed_fleet import FAULTS, JOB, Fleet, highest_started, look
from tests.folders import matching
from tests.harness import eventually
from tests.patience import LONG_PATIENCE, PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(1800)]

TASKS = int(os.environ.get("OUTPUT_TASKS", "1000"))
#: Each attempt writes who it is, and waits until the faults before its index have happened. The
#: first attempt of every tenth task fails after that.
SCRIPT = f"""
own="$TASK_INDEX $ZLAYER_FENCE $TASK_ATTEMPT"
echo $own >>out; echo $own >>$SHARED/ran
until [ -e $SHARED/open-$((TASK_INDEX * {len(FAULTS) + 1} / TASK_COUNT)) ]; do sleep 0.05; done
[ $((TASK_INDEX % 10)).$TASK_ATTEMPT != 9.1 ] && mkdir more && echo $own >more/end
"""


def test_each_successful_task_has_the_outputs_of_its_successful_attempt(tmp_path: Path) -> None:
    (ran := tmp_path / "ran").touch()
    limits = {"keep_unused": 30}
    with closing(ServersWithLimits(tmp_path, 3, limits, failover_heartbeat_ttl=30)) as cluster:
        cluster.form()
        fleet = Fleet(cluster)
        for _ in range(3):
            fleet.add()
        cluster.wait_settled()
        job = {
            "count": TASKS,
            "parallel": 6,
            "retries": 1,
            "exec": ["sh", "-c", SCRIPT],
            "env": {"SHARED": str(tmp_path)},
            "outputs": ["out", "more/**"],
            "disconnect": {"lost_after": "10s"},
        }
        assert cluster.leader().client.put(JOB, json=job).status_code == 201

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

        # A majority has each file, so any one server may be away.
        (killed := cluster.leader()).kill()
        with Caller(cluster.leader()) as caller:
            ended = caller.ended("array")
            assert ended["run"]["succeeded"] == TASKS, ended["failures"]
            caller.api.jobs.fetch("array", tmp_path / "results")
            last = {line.split()[0]: line for line in ran.read_text().splitlines(keepends=True)}
            assert tree(tmp_path / "results") == {
                f"{task}/{name}": last[str(task)]
                for task in range(TASKS)
                for name in ("out", "more/end")
            }
            cluster.restart(killed)
            caller.remove("jobs", "array")

        def left() -> list[Path]:
            live = [one.data for one in cluster.started_workers.values() if one.is_up]
            folders = [one.data / "artifacts" for one in cluster.all]
            folders += [data / "replicas" / one for data in live for one in ("tasks", "work/tasks")]
            return [path for folder in folders for path in matching(folder, "*")]

        eventually(
            lambda: not left(),
            within=LONG_PATIENCE + PATIENCE,
            what=lambda: f"nothing is left: {left()[:9]}",
        )

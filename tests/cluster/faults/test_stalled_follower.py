"""A follower stalls while it is the only server that its workers were configured with."""

import signal
import time
from pathlib import Path

import pytest

from tests.cluster.support.servers import servers
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.enrollment.server_list import ServerList

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300), pytest.mark.timing]

TTL = GRACE = 3


def test_the_workers_of_a_stalled_follower_are_not_declared_dead(tmp_path: Path) -> None:
    with servers(
        tmp_path, heartbeat_min_ttl=TTL, heartbeat_grace=GRACE, real_times=True
    ) as cluster:
        leader = cluster.leader()
        follower = cluster.others(leader)[0]
        cluster.start_worker("w", cluster.token(), [follower])

        def state() -> str | None:
            items = leader.get("/api/v1/cluster/nodes")["items"]
            return next((str(item["state"]) for item in items if item["name"] == "w"), None)

        eventually(lambda: state() == "Ready", within=PATIENCE, what="the worker is Ready")
        # The leader shows it as Ready before the follower has told it of the other servers.
        told = ServerList(tmp_path / "w" / "worker" / "identity")
        eventually(lambda: len(told.read()) == 3, within=PATIENCE, what="the list of servers")
        revision = leader.revision()
        assert follower.process is not None
        follower.process.signal(signal.SIGSTOP)
        until = time.monotonic() + 4 * (TTL + GRACE)
        while time.monotonic() < until:
            assert state() != "Unreachable"
            time.sleep(0.2)
        follower.process.signal(signal.SIGCONT)
        eventually(lambda: state() == "Ready", within=PATIENCE, what="the worker is Ready again")
        assert "unreachable" not in {event["kind"] for event in leader.events(revision)}

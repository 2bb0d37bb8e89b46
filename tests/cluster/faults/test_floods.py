"""Hundreds of idle sockets on every port of every server lock no worker or client out."""

import asyncio
from pathlib import Path

import pytest

from tests.cluster.support.flood import flood
from tests.cluster.support.servers import OneServer, servers
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.enrollment.client import enroll, renew
from zlayer_native.enrollment.retry import RetryPolicy
from zlayer_native.identity.store import IdentityStore
from zlayer_native.node.serving.http.gate import SOURCE_MAX

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

#: What each kind of port counts when one source has more than its share of unfinished connections.
COUNTERS = ("refused_connections", "raft_refused_connections", "http_closed")


def states(server: OneServer) -> dict[str, str]:
    items = server.get("/api/v1/cluster/nodes")["items"]
    return {item["name"]: item["state"] for item in items if not item["name"].startswith("server")}


def beats_of(asked: list[OneServer]) -> float:
    """Reports of workers that these servers have taken."""
    lines = [line for each in asked for line in each.client.get("/metrics").text.splitlines()]
    return sum(float(line.split()[1]) for line in lines if line.startswith("zlayer_beats_total "))


def is_flooded(server: OneServer) -> bool:
    """Whether each of its ports has turned connections of one source away."""
    text = server.client.get("/metrics").text
    return all(
        f'zlayer_{name}_by_reason_total{{reason="source_limit"}}' in text for name in COUNTERS
    )


async def renews_at_each(asked: list[OneServer], line: str, store: IdentityStore) -> None:
    """Enrols a machine, and has each of these servers renew its certificate."""
    retry = RetryPolicy(total_secs=PATIENCE)
    enrolled = await enroll([asked[0].workers], line, store, retry=retry)
    old = enrolled.identity
    for server in asked:
        new = await renew([server.workers], store, retry=retry)
        assert new.node_id == old.node_id
        assert new.cert_pem != old.cert_pem
        old = new


def test_a_flood_of_idle_sockets_locks_no_worker_or_client_out(tmp_path: Path) -> None:
    with servers(tmp_path, heartbeat_min_ttl=10, heartbeat_grace=20) as three:
        leader = three.leader()
        token = three.token(uses=3)
        three.start_worker("before", token)
        eventually(lambda: states(leader) == {"before": "Ready"}, within=PATIENCE, what="Ready")
        ports = [f"{each.http}={SOURCE_MAX + 100}" for each in three.all]
        with flood(ports + [port for each in three.all for port in (each.workers, each.raft)]):
            for server in three.all:
                eventually(lambda of=server: is_flooded(of), within=PATIENCE, what="it is flooded")
            # An operator asks.
            for server in three.all:
                assert server.client.get("/health").status_code == 200
            # A new worker enrols.
            three.start_worker("during", token)
            both = {"before": "Ready", "during": "Ready"}
            eventually(lambda: states(leader) == both, within=PATIENCE, what="both are Ready")
            # Servers connect again: one that follows, then those that lose their leader.
            follower = three.follower()
            follower.kill()
            three.restart(follower)
            leader = three.leader()
            leader.kill()
            after = three.leader()
            three.restart(leader)
            assert three.leader(within=PATIENCE) in three.all
            three.token()
            three.settle()
            # Workers go on renewing their leases, wherever they are now.
            eventually(lambda: states(after) == both, within=PATIENCE, what="both are Ready again")
            beats = beats_of(three.all)
            eventually(
                lambda: beats_of(three.all) >= beats + 4, within=PATIENCE, what="both renew, twice"
            )
            # Before the next machine enrols: it sends no heartbeats.
            kinds = {event["kind"] for event in after.events(0)}
            line = token.read_text().strip()
            asyncio.run(renews_at_each(three.all, line, IdentityStore(tmp_path / "renewing")))
        assert "unreachable" not in kinds

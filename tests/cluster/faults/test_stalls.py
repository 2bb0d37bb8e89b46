"""All servers stall together, as they do on one busy host."""

import random
import signal
import time
from pathlib import Path

import pytest

from tests.cluster.support.ledger import Trail, check_tokens, check_trails, now
from tests.cluster.support.servers import Servers, servers
from tests.cluster.support.write_load import WriteLoad
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]


def signal_all(running: Servers, number: signal.Signals, order: random.Random) -> None:
    for server in order.sample(running.all, len(running.all)):
        server.process.signal(number)


@pytest.mark.timing
@pytest.mark.parametrize(
    ("count", "longest"), [(5, 1.5), pytest.param(50, 5.0, marks=pytest.mark.slow)]
)
def test_stalls_of_all_servers_cause_no_election_and_lose_no_write(
    tmp_path: Path, count: int, longest: float
) -> None:
    chance = random.Random(count)
    with servers(tmp_path, election_timeout=None) as running:
        trails = [Trail(server) for server in running.all]
        running.start_worker("w", running.token())
        running.wait_settled()
        leader = running.leader()
        term, logged = leader.status()["term"], len(leader.process.text())
        with WriteLoad(running, writers=3, pause=0.05) as load:
            for _ in range(count):
                load.ledger.first_sent_after(now(), within=PATIENCE)
                load.go_on(chance.uniform(0, 0.3))
                signal_all(running, signal.SIGSTOP, chance)
                time.sleep(chance.uniform(0.5, longest))
                signal_all(running, signal.SIGCONT, chance)
            load.ledger.first_sent_after(now(), within=PATIENCE)
        assert [server.status()["term"] for server in running.all] == [term] * 3
        log = leader.process.text()[logged:]
        assert "this server was stalled" in log
        assert "no longer the leader" not in log
        assert not load.ledger.refused
        assert not load.ledger.unknown
        running.settle()
        check_trails(trails, load.ledger)
        check_tokens(running.all, load.ledger)
    assert not {"suspect", "unreachable"} & {event["kind"] for event in trails[0].events}


def test_a_long_election_timeout_keeps_a_stalled_leader_but_replaces_a_killed_one(
    tmp_path: Path,
) -> None:
    timeout = 60
    with servers(tmp_path, election_timeout=timeout) as running:
        leader = running.leader()
        term, others = leader.status()["term"], running.others(leader)
        leader.process.signal(signal.SIGSTOP)
        time.sleep(2)  # Three times the default timeout.
        leader.process.signal(signal.SIGCONT)
        assert running.leader() is leader
        assert leader.status()["term"] == term

        # A follower that has just caught up has no stream of entries to watch.
        for follower in others:
            follower.process.close()
            running.restart(follower)
            eventually(
                lambda follower=follower: follower.status()["leader"] == leader.status()["leader"],
                within=PATIENCE,
                what="it follows again",
            )
        leader.process.close()
        assert running.leader(among=others, within=timeout / 2).status()["term"] > term


def test_a_leader_that_resumes_its_term_still_knows_the_replicas(tmp_path: Path) -> None:
    """Followers that were stalled have seen no change, and so do not repeat their reports."""
    with servers(tmp_path, election_timeout=2) as running:
        leader = running.leader()
        followers = running.others(leader)
        running.start_worker("w", running.token(), followers[:1])
        service = {"exec": ["sleep", "600"], "update": {"healthy_for": "0s"}}
        assert leader.client.put("/api/v1/services/web", json=service).is_success

        def is_healthy() -> bool:
            replicas = leader.client.get("/api/v1/services/web").json().get("replicas", ())
            return [one["state"] for one in replicas] == ["healthy"]

        eventually(is_healthy, within=PATIENCE, what="the replica is healthy")
        leader = running.leader()
        logged = len(leader.process.text())
        for follower in running.others(leader):
            follower.process.signal(signal.SIGSTOP)
        try:
            eventually(
                lambda: "no longer the leader" in leader.process.text()[logged:],
                within=PATIENCE,
                what="the leader steps down",
            )
            time.sleep(1)  # Its scheduler notices that within half a second.
        finally:
            for follower in running.others(leader):
                follower.process.signal(signal.SIGCONT)
        eventually(is_healthy, within=PATIENCE, what="the replica is known to be healthy again")

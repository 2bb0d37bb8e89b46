"""Leaders die under a fleet of real mTLS workers, and not one live worker is marked down."""

from pathlib import Path

import psutil
import pytest

from tests.cluster.long_runs import fleet
from tests.cluster.support.ledger import Trail, now
from tests.cluster.support.servers import OneServer, Servers, servers
from tests.cluster.support.swarm import Swarm
from tests.harness import eventually, ordered
from tests.results import keep, quantile

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

CAP = 50
#: Seconds in which a worker has to be back.
RECONNECT = 30.0


@pytest.mark.parametrize(
    ("workers", "kills"),
    [
        pytest.param(200, 2, marks=pytest.mark.timeout(300), id="share"),
        pytest.param(2000, 10, marks=[pytest.mark.slow, pytest.mark.timeout(1800)], id="whole"),
    ],
)
def test_no_worker_is_declared_dead_when_the_leader_is_killed(
    tmp_path: Path, workers: int, kills: int
):
    whole: list[float] = []
    hit: list[int] = []
    with servers(tmp_path, max_heartbeats_per_second=CAP, real_times=True) as running:
        trails = [Trail(server) for server in running.all]
        token = running.token(uses=workers).read_text().strip()
        with Swarm(running, workers, token) as swarm:
            wait_whole(running, swarm, workers, within=300)
            for _ in range(kills):
                leader, sessions = fullest(running)
                running.lead(leader)
                hit.append(sessions)
                before = now()
                leader.kill()
                wait_whole(running, swarm, workers, within=RECONNECT)
                whole.append(now() - before)
                running.restart(leader)
                for trail in trails:
                    trail.advance()
            calm = [dict(server.status()["workers"]) for server in running.all]
            last = running.leader().status()["revision"]
            report = swarm.end()
        for trail in trails:
            trail.advance()

    # The servers' view, which is one: nobody was given up, and nobody Suspect for long.
    events = [event for event in trails[0].events if event["revision"] <= last]
    for trail in trails:
        assert trail.events[: len(events)] == events
    kinds = {event["kind"] for event in events if event["node_id"] >= 1000}
    assert kinds <= {"enrolled", "joined", "suspect", "recovered"}, kinds
    suspected = suspicions(events)
    assert max(suspected, default=0.0) <= RECONNECT, suspected
    assert all(each["Ready"] == workers for each in calm), calm

    # The workers' view: all came back in time, none was refused or late with a beat.
    reconnects = report["reconnects"]
    # Of three servers the fullest has a third of the workers, at least.
    assert min(hit) >= workers // 3, hit
    assert reconnects["count"] >= kills * (workers // 3), reconnects
    assert reconnects["missing"] == 0, report
    assert reconnects["max_ms"] <= RECONNECT * 1000, report
    assert report["false_expiries"] == 0, report
    assert report["peak_beats_per_second"] <= 2 * CAP, report

    figures = {
        "workers": workers,
        "kills": kills,
        "sessions_hit": hit,
        "unreachable": 0,  # Anything else has failed above.
        "suspect": len(suspected),
        "suspect_max_s": round(max(suspected, default=0.0), 1),
        "cap": CAP,
        "peak_beats_per_second": report["peak_beats_per_second"],
        "heartbeats": report["heartbeats"],
        "ack_p99_ms": report["ack_p99_ms"],
        "false_expiries": report["false_expiries"],
        "reconnects": reconnects,
        "all_back_p50_s": round(quantile(whole, 0.5), 2),
        "all_back_max_s": round(max(whole), 2),
    }
    print(figures)
    if workers >= 2000:
        what = "workers over three servers while the leader is killed, real mTLS sessions"
        keep("swarm-failover", what, "tests/cluster/faults/test_swarm_failover.py", figures)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_whole_fleet_reconnects_in_time_after_its_server_is_killed(tmp_path: Path):
    workers = 10_000
    with servers(tmp_path, max_heartbeats_per_second=CAP, real_times=True) as running:
        leader = running.leader()
        survivors = running.others(leader)
        token = running.token(uses=workers).read_text().strip()
        # They are told of the other servers once they are connected, and moved there from then on.
        with Swarm(running.only([leader]), workers, token, connect_as_enrolled=False) as swarm:
            wait_whole(running, swarm, workers, within=400)
            hit, revision = connections(leader), leader.revision()
            cpu_before, before = cpu_seconds(survivors), now()
            leader.kill()
            eventually(
                lambda: sum(map(connections, survivors)) >= workers,
                within=RECONNECT,
                what="all workers are at the other servers",
            )
            wait_whole(running, swarm, workers, within=RECONNECT)
            took, cpu = now() - before, cpu_seconds(survivors) - cpu_before
            events = ordered(survivors[0].events(revision))
            events = [each for each in events if each["node_id"] >= 1000]
            report = swarm.end()
    figures = {
        "workers": workers,
        "sessions_hit": hit,
        "all_back_s": round(took, 1),
        "events_of_workers": len(events),
        "server_cpu_ms_per_reconnect": round(1000 * cpu / hit, 2),
        "peak_beats_per_second": report["peak_beats_per_second"],
        "reconnects": report["reconnects"],
    }
    what = "workers of a leader that held nearly all of them, when it is killed"
    keep("reconnect-storm", what, "tests/cluster/faults/test_swarm_failover.py", figures)
    # Some have been moved to the others already.
    assert hit >= 0.9 * workers
    assert took <= RECONNECT
    assert (events, report["false_expiries"]) == ([], 0)


@pytest.mark.timeout(300)
def test_a_restarted_server_gets_its_share_of_workers_and_no_worker_is_suspect(tmp_path: Path):
    workers = 60
    with servers(tmp_path, max_heartbeats_per_second=CAP, real_times=True) as running:
        trail = Trail(running.all[0])
        token = running.token(uses=workers).read_text().strip()
        with Swarm(running, workers, token) as swarm:
            wait_whole(running, swarm, workers, within=120)
            lost = running.follower()
            lost.kill()
            # The leader counts the lost sessions for a while, and their workers still dial.
            eventually(
                lambda: sum(map(connections, running.others(lost))) >= workers,
                within=RECONNECT,
                what="all workers are at the other servers",
            )
            wait_whole(running, swarm, workers, within=RECONNECT)
            restarted_at = now()
            running.restart(lost)
            trail.advance()
            before = len(trail.events)

            def is_even() -> bool:
                # One worker moves per second, from before the server answers HTTP requests.
                assert connections(lost) < workers // 10 + (now() - restarted_at)
                counts = [connections(server) for server in running.all]
                # Clients and the like have connections, too.
                return max(counts) - min(counts) <= 12

            eventually(is_even, within=120, what="all servers have about as many workers")
            wait_whole(running, swarm, workers, within=RECONNECT)
            trail.advance()
            assert [e for e in trail.events[before:] if e["node_id"] >= 1000] == []
            report = swarm.end()
    assert (report["false_expiries"], report["reconnects"]["missing"]) == (0, 0), report


@pytest.mark.timeout(600)
@pytest.mark.parametrize("workers", [100, pytest.param(10_000, marks=pytest.mark.slow)])
def test_a_killed_server_makes_no_worker_suspect_and_removes_no_endpoint(tmp_path, workers):
    report = fleet.run(tmp_path, workers, 3, hold=1, settle=0)
    assert fleet.is_unnoticed(report), report


def wait_whole(running: Servers, swarm: Swarm, workers: int, *, within: float) -> None:
    """Waits until the leader of now counts a session for each worker."""

    def counted() -> bool:
        swarm.check()
        seen = running.leader().status()["workers"]
        return seen["connected"] == workers and seen["Ready"] == workers

    eventually(counted, within=within, what=f"{workers} workers are connected and Ready")


def fullest(running: Servers) -> tuple[OneServer, int]:
    """The server with most of the workers' connections, and how many those are."""
    counts = {server.node_id: connections(server) for server in running.all}
    most = max(counts, key=counts.__getitem__)
    return running[most], counts[most]


def connections(server: OneServer) -> int:
    text = server.client.get("/metrics").text
    (line,) = (each for each in text.splitlines() if each.startswith("zlayer_open_connections "))
    return int(float(line.split()[1]))


def cpu_seconds(of: list[OneServer]) -> float:
    """Processor time that the processes of these servers have used."""
    times = [psutil.Process(server.process.pid).cpu_times() for server in of if server.process]
    return sum(each.user + each.system for each in times)


def suspicions(events: list[dict]) -> list[float]:
    """Seconds for which nodes were Suspect, by the leaders' clocks; all have ended."""
    since: dict[int, int] = {}
    lasted = []
    for event in events:
        if event["kind"] == "suspect":
            since.setdefault(event["node_id"], event["at_ms"])
        elif event["node_id"] in since:
            lasted.append((event["at_ms"] - since.pop(event["node_id"])) / 1000)
    assert not since, f"still Suspect: {sorted(since)}"
    return lasted

"""Repeated leader failures under writes: the time without writes, and that no write is lost."""

import contextlib
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.cluster.support.beat_load import UNLIMITED, BeatLoad, longest_pause
from tests.cluster.support.ledger import Trail, check_tokens, check_trails, now
from tests.cluster.support.namespaces import Network, why_not
from tests.cluster.support.servers import OneServer, Servers, servers
from tests.cluster.support.write_load import WriteLoad
from tests.harness import ZLAYERD
from tests.requirements import require
from tests.results import keep, quantile

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

WRITERS = 4
#: Seconds between two writes of a writer: 50 rounds fit into the tokens that a cluster keeps.
PAUSE = 0.06
#: Writes that are acknowledged before the next kill: the load is steady again.
STEADY = 20


@pytest.mark.parametrize(
    ("rounds", "p50_max", "p99_max"),
    [
        # Generous: other work may share the machine.
        pytest.param(3, 5.0, 5.0, marks=pytest.mark.timeout(300), id="share"),
        pytest.param(
            50, 0.15, 0.5, marks=[pytest.mark.slow, pytest.mark.timeout(1800)], id="whole"
        ),
    ],
)
def test_failover_after_a_leader_kill_is_quick_and_loses_no_acknowledged_write(
    tmp_path: Path, rounds: int, p50_max: float, p99_max: float
):
    took: list[float] = []
    with servers(tmp_path, real_times=True) as running:
        trails = [Trail(server) for server in running.all]
        with WriteLoad(running, writers=WRITERS, pause=PAUSE) as load:
            for _ in range(rounds):
                load.ledger.wait_count(load.ledger.count() + STEADY, within=60)
                leader = running.leader()
                before = now()
                leader.kill()
                first = load.ledger.first_sent_after(now(), within=60)
                took.append(first.ended - before)
                running.restart(leader)
                check_trails(trails, load.ledger)
                load.check()
        running.settle()
        check_trails(trails, load.ledger)
        check_tokens(running.all, load.ledger)
    what = "from kill -9 of the leader of three servers to the first write that was sent later"
    judge("failover", what, took, load, p50_max, p99_max)


@contextlib.contextmanager
def killed(leader: OneServer, running: Servers, network: Network | None) -> Iterator[None]:
    leader.kill()
    yield
    running.restart(leader)


@contextlib.contextmanager
def disk_stalled(leader: OneServer, running: Servers, network: Network | None) -> Iterator[None]:
    """Its next sync of the log does not end. Needs root: nobody else may trace a daemon."""
    require(strace="strace")
    assert leader.process is not None
    threads = Path(f"/proc/{leader.process.popen.pid}/task").iterdir()
    writer = next(each.name for each in threads if (each / "comm").read_text() == "zlayer-wal\n")
    stall = ["-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_exit=120s"]
    with subprocess.Popen(["strace", "-qq", "-o", "/dev/null", "-p", writer, *stall]) as tracer:
        try:
            yield
        finally:
            tracer.kill()


@contextlib.contextmanager
def paused(leader: OneServer, running: Servers, network: Network | None) -> Iterator[None]:
    """SIGSTOP: its kernel still answers for it."""
    leader.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        leader.signal(signal.SIGCONT)


@contextlib.contextmanager
def gone_silently(leader: OneServer, running: Servers, network: Network | None) -> Iterator[None]:
    """As a host that lost its power: no packet comes, and no refusal."""
    assert network is not None
    network.split([leader.node_id], [other.node_id for other in running.others(leader)])
    yield
    network.heal()


@contextlib.contextmanager
def handed_over(leader: OneServer, running: Servers, network: Network | None) -> Iterator[None]:
    running.lead(running.others(leader)[0])
    yield


@pytest.fixture
def network(request: pytest.FixtureRequest) -> Iterator[Network | None]:
    """Hosts that can be cut from each other, for the fault that needs them."""
    if request.node.callspec.params["fault"] is not gone_silently:
        yield None
        return
    require(ip="iproute2")
    reason = why_not()
    if reason is not None:
        pytest.skip(f"not run, hosts can't be cut from each other here: {reason}")
    with Network(3) as made:
        yield made


@pytest.mark.parametrize(
    ("rounds", "is_whole"),
    [
        pytest.param(2, False, marks=pytest.mark.timeout(300), id="share"),
        pytest.param(50, True, marks=[pytest.mark.slow, pytest.mark.timeout(1800)], id="whole"),
    ],
)
@pytest.mark.parametrize(
    ("fault", "p50_max", "p99_max"),
    [
        (paused, 1.5, 3.0),
        (gone_silently, 1.5, 3.0),
        (handed_over, 0.3, 1.0),
        pytest.param(killed, 0.3, 1.0, marks=pytest.mark.slow),
        pytest.param(disk_stalled, 3.0, 6.0, marks=pytest.mark.slow),
    ],
)
def test_other_kinds_of_leader_failure_lose_no_acknowledged_write(
    tmp_path: Path,
    network: Network | None,
    fault: Callable[..., contextlib.AbstractContextManager[None]],
    p50_max: float,
    p99_max: float,
    rounds: int,
    is_whole: bool,
):
    took: list[float] = []
    without_beats: list[float] = []
    with servers(tmp_path, 3, network, real_times=True, **UNLIMITED) as running:
        trails = [Trail(server) for server in running.all]
        leader, *others = running.all
        beats = BeatLoad(running, others[-1])
        # A request to a server that does not answer would only show the patience of its client.
        with WriteLoad(running.only(others), writers=WRITERS, pause=PAUSE) as load:
            for _ in range(rounds):
                running.lead(leader)
                load.ledger.wait_count(load.ledger.count() + STEADY, within=60)
                before = now()
                with fault(leader, running, network):
                    running.leader(among=others)
                    load.ledger.first_sent_after(now(), within=60)
                    took.append(longest_pause([each.ended for each in load.ledger.acked], before))
                    without_beats.append(round(beats.longest_pause(before), 3))
                running.leader()
                check_trails(trails, load.ledger)
                load.check()
        running.settle()
        check_trails(trails, load.ledger)
        check_tokens(running.all, load.ledger)
    name = fault.__name__.replace("_", "-")
    what = f"longest time between two writes while the leader of three servers is {name}"
    limits = (p50_max, p99_max) if is_whole else (10.0, 10.0)
    judge(f"failover-{name}", what, took, load, *limits, without_beats_s=without_beats)


def judge(
    name: str,
    what: str,
    took: list[float],
    load: WriteLoad,
    p50_max: float,
    p99_max: float,
    **more: list[float],
) -> None:
    """Checks how long nobody could write, and keeps the figures of a long run."""
    # The reader had the chance to see something old.
    assert load.reads >= len(took) * STEADY / 2
    p50, p99 = quantile(took, 0.5), quantile(took, 0.99)
    report = {
        "rounds": len(took),
        "p50_s": round(p50, 3),
        "p99_s": round(p99, 3),
        "max_s": round(max(took), 3),
        "took_s": [round(each, 3) for each in took],
        "acknowledged": len(load.ledger.acked),
        "lost": 0,  # Anything else has failed above.
        "unknown": len(load.ledger.unknown),
        "refused": len(load.ledger.refused),
        "linearizable_reads": load.reads,
        **more,
    }
    print(report)
    if len(took) >= 30:
        keep(name, what, "tests/cluster/faults/test_failover.py", report)
    assert p50 <= p50_max, report
    assert p99 <= p99_max, report


@pytest.mark.parametrize(
    "seconds",
    [
        pytest.param(15, marks=pytest.mark.timeout(300), id="share"),
        pytest.param(600, marks=[pytest.mark.slow, pytest.mark.timeout(1200)], id="whole"),
    ],
)
def test_a_busy_leader_causes_no_election(tmp_path: Path, seconds: int):
    with contextlib.closing(Servers(tmp_path, real_times=True)) as running:
        # The writes are to keep it busy, not other programs. Only root gets the priority.
        leader = running.form(["nice", "-n", "-15", *ZLAYERD])
        before = {server.node_id: ballot(server.status()) for server in running.all}
        index = leader.status()["log"]["commit_index"]
        with WriteLoad(running, writers=8, repeat=True) as load:
            load.go_on(seconds)
        acked = load.ledger.count()
        committed = leader.status()["log"]["commit_index"] - index
        assert {server.node_id: ballot(server.status()) for server in running.all} == before
        # Each of them was an entry, and none was in doubt.
        assert committed >= acked >= 20 * seconds, (committed, acked)
        assert (load.ledger.unknown, load.ledger.refused) == ([], [])
        print(f"{acked / seconds:.0f} writes a second for {seconds} s, no election")


def ballot(status: dict) -> tuple[int, int, int]:
    return status["term"], status["leader"], status["elections"]

"""Any thread can stop a blocking watch or candidate."""

import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.clusters import configs
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking

#: So long that nothing is released by expiry.
TTL = 3600


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[blocking.Cluster]:
    (config,) = configs("single-node", tmp_path_factory.mktemp("iterators"))
    with blocking.Cluster.open(config) as found:
        found.wait_ready(PATIENCE)
        yield found


@pytest.fixture
def pool() -> Iterator[ThreadPoolExecutor]:
    threads = ThreadPoolExecutor()
    yield threads
    threads.shutdown(wait=False)  # After a failure, its threads end with the cluster.


WATCHES = {
    "values": lambda cluster: cluster.values.watch("absent/"),
    "batches": lambda cluster: cluster.values.watch_batches("absent/", after=1),
    "nodes": lambda cluster: cluster.watch_nodes("absent")[1],
    "services": lambda cluster: cluster.services.watch("absent"),
}


@pytest.mark.parametrize("kind", WATCHES)
def test_another_thread_stops_one_waiting_watch(cluster, pool, kind):
    stopped, other = WATCHES[kind](cluster), cluster.values.watch(f"{kind}/")
    reading, reading_other = pool.submit(list, stopped), pool.submit(next, other)
    with pytest.raises(TimeoutError):
        reading.result(0.1)
    stopped.close()
    assert reading.result(PATIENCE) == []
    cluster.values.put(f"{kind}/a", "1")
    assert reading_other.result(PATIENCE).value == b"1"
    stopped.close()
    assert next(stopped, None) is None


def test_another_thread_stops_a_waiting_candidate(cluster, pool):
    def waiters() -> int:
        return cluster.election_leader("waiting").waiters

    with cluster.lock("elect/waiting", ttl=TTL):
        terms = cluster.elect("waiting", ttl=TTL)
        campaigning = pool.submit(list, terms)
        eventually(waiters, within=PATIENCE, what="the candidate waits")
        terms.close()
        assert campaigning.result(PATIENCE) == []
        eventually(lambda: waiters() == 0, within=PATIENCE, what="the candidate has left")


def test_another_thread_stops_a_leader_that_waits_for_its_loss(cluster, pool):
    terms, leads = cluster.elect("leading", ttl=TTL), threading.Event()

    def lead() -> int:
        count = 0
        for term in terms:
            count += 1
            leads.set()
            term.lost.wait()
        return count

    leading = pool.submit(lead)
    assert leads.wait(PATIENCE)
    terms.close()
    assert cluster.election_leader("leading") is None
    assert leading.result(PATIENCE) == 1


def test_leaving_the_loop_resigns_at_once_and_is_no_loss(cluster):
    for term in cluster.elect("left", ttl=TTL):
        assert cluster.election_leader("left").fence == term.fence
        break
    assert cluster.election_leader("left") is None
    assert not term.lost.is_set()


def test_a_close_that_races_with_the_election_leaves_no_term(cluster, pool):
    for _ in range(50):
        terms = cluster.elect("racing", ttl=TTL)
        campaigning = pool.submit(lambda terms=terms: [term.lost.wait() for term in terms])
        cluster.election_leader("racing")
        terms.close()
        campaigning.result(PATIENCE)
    with cluster.lock("elect/racing", wait=PATIENCE):
        pass


def test_a_signal_handler_stops_the_watch_that_it_interrupts(cluster):
    changes = cluster.values.watch("absent/")
    previous = signal.signal(signal.SIGUSR1, lambda *_: changes.close())
    try:
        arguments = (threading.get_ident(), signal.SIGUSR1)
        threading.Timer(0.1, signal.pthread_kill, arguments).start()
        assert list(changes) == []
    finally:
        signal.signal(signal.SIGUSR1, previous)

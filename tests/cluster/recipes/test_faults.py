"""The promises of semaphores, `once` and work queues hold through kills and wrong wall clocks."""

import collections
import contextlib
import itertools
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.support.callers import options
from tests.cluster.support.server_faults import Faults
from tests.cluster.support.skewed_servers import HOUR, WRONG_SECS, SkewedServers
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

PERMITS = 3
PERIOD_SECS = 0.5
FAULTS = (zl.NoLeader, zl.Overloaded, zl.OutcomeUnknown, zl.LockLost, zl.LockTimeout)


class History:
    """What the callers have done. A caller repeats one method that takes a client."""

    def __init__(self):
        self.holders = []  # The number of holders that each new holder has seen.
        self.periods = []
        self.added, self.handled = [], []
        self._inside = set()
        self._numbers = itertools.count()

    @contextlib.contextmanager
    def permit(self, client, ttl):
        with client.semaphore("pool", PERMITS, ttl=ttl, wait=ttl / 2) as permit:
            self._inside.add(permit)
            # A holder that has lost its permit may stay in its block, and knows of the loss.
            self.holders.append(sum(not other.lost.is_set() for other in self._inside.copy()))
            yield
            self._inside.remove(permit)

    def hold_a_permit(self, client):
        with self.permit(client, ttl=5):
            time.sleep(0.05)

    def try_a_period(self, client):
        now = client.values.now()
        if client.once("report", every=PERIOD_SECS, at=now):
            self.periods.append(now // PERIOD_SECS)

    def add_an_item(self, client):
        number = next(self._numbers)
        client.work_queue("mail").put(str(number))
        self.added.append(number)

    def handle_an_item(self, client):
        with client.work_queue("mail", attempts=1000).claim(ttl=5, wait=1) as item:
            self.handled.append(int(item.value))

    def sizes(self):
        return [len(steps) for steps in (self.holders, self.periods, self.added, self.handled)]

    def wait_for_progress(self):
        before = self.sizes()
        eventually(
            lambda: all(now > size + 5 for now, size in zip(self.sizes(), before, strict=True)),
            within=PATIENCE,
            what="every kind of caller makes progress",
        )


@contextlib.contextmanager
def checked_load(clients: Sequence[blocking.Client]) -> Iterator[History]:
    """Runs every kind of caller on each client during the block; then checks the history."""
    history, stopping = History(), threading.Event()

    def repeat(step, client):
        while not stopping.wait(0.05):
            with contextlib.suppress(*FAULTS):
                step(client)

    steps = [history.hold_a_permit] * 2
    steps += [history.try_a_period, history.add_an_item, history.handle_an_item]
    with contextlib.ExitStack() as exits:
        # One permit is held throughout. Its TTL is longer than any outage, and shorter than a jump.
        exits.enter_context(history.permit(clients[0], ttl=HOUR / 2))
        threads = exits.enter_context(ThreadPoolExecutor(len(steps) * len(clients)))
        exits.callback(stopping.set)
        callers = [threads.submit(repeat, step, client) for step in steps for client in clients]
        history.wait_for_progress()
        yield history
        history.wait_for_progress()
    for caller in callers:
        caller.result()
    while clients[0].values.count("mail/"):
        with contextlib.suppress(*FAULTS):
            history.handle_an_item(clients[0])

    assert max(history.holders) == PERMITS
    assert max(collections.Counter(history.periods).values()) == 1
    assert set(history.added) <= set(history.handled)


@contextlib.contextmanager
def two_clients(running: SkewedServers) -> Iterator[list[blocking.Client]]:
    """Clients that dial the servers in opposite orders."""
    with (
        blocking.Client(**options(running, "client", running.all)) as first,
        blocking.Client(**options(running, "client", running.all[::-1])) as second,
    ):
        yield [first, second]


def test_leaders_are_killed():
    with (
        TemporaryCluster(servers=3, timeout=PATIENCE) as cluster,
        cluster.client() as first,
        cluster.client() as second,
        checked_load([first, second]) as history,
    ):
        for _ in range(3):
            killed = cluster.kill_leader()
            history.wait_for_progress()
            cluster.restart(killed)
            history.wait_for_progress()


def test_leaders_are_killed_while_one_clock_is_wrong(tmp_path: Path):
    with contextlib.closing(SkewedServers(tmp_path, 3)) as running:
        running.form()
        faults = Faults(running, seed=1)
        with two_clients(running) as clients, checked_load(clients) as history:
            wrong = running.leader()
            running.clocks[wrong.node_id].move(3 * HOUR)
            time.sleep(WRONG_SECS)
            faults.kill_leader()
            history.wait_for_progress()
            running.lead(wrong)
            history.wait_for_progress()
            faults.kill_leader()


def test_the_clock_of_a_single_server_jumps_both_ways(tmp_path: Path):
    with contextlib.closing(SkewedServers(tmp_path, 1)) as running:
        server = running.form()
        with two_clients(running) as clients, checked_load(clients) as history:

            def jump(skew: int) -> None:
                running.clocks[server.node_id].move(skew)
                eventually(
                    lambda: abs(clients[0].values.now() - time.time() - skew) < 1,
                    within=PATIENCE,
                    what="the cluster's time follows the jump",
                )
                history.wait_for_progress()

            jump(3 * HOUR)
            # The jump is not taken for downtime, which would end the permits.
            server.kill()
            running.restart(server)
            history.wait_for_progress()
            # Back to before the first period that was won, so that the callers try it again.
            jump(round(min(history.periods) * PERIOD_SECS - WRONG_SECS - time.time()))

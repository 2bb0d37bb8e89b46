"""Expiry and counters stay linearizable while leaders are killed and wall clocks are wrong.

To the checker, an expiry is a deletion that may take effect at any time once the TTL has passed
since its put began. So a key that ends early, or comes back, has no valid order.
"""

import contextlib
import itertools
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.long_runs.linearizable import failure
from tests.cluster.support.callers import options
from tests.cluster.support.linearizability import OPEN, Call
from tests.cluster.support.server_faults import Faults
from tests.cluster.support.servers import Servers
from tests.cluster.support.skewed_servers import HOUR, WRONG_SECS, SkewedServers
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300), pytest.mark.timing]

TTLS = (0.3, 1.0, 4.0)
#: Seconds by which the expiry clocks of two leaders may differ.
CLOCK_TOLERANCE = 0.1
NOT_DONE = (zl.NoLeader, zl.Overloaded)


class History:
    """The calls of clients that put keys with a TTL, read them, and increment one counter."""

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.increments: list[Call] = []
        self._keys: list[str] = []
        self._numbers = itertools.count()

    def put(self, values: blocking.KV, ttl: float) -> None:
        key = f"expiring/{next(self._numbers)}"
        call = Call(key, "put", time.monotonic(), value="v")
        with contextlib.suppress(zl.OutcomeUnknown):
            call = replace(call, made=values.put(key, "v", ttl=ttl), ended=time.monotonic())
        self.calls += [call, Call(key, "delete", call.began + ttl - CLOCK_TOLERANCE)]
        self._keys.append(key)

    def read(self, values: blocking.KV) -> None:
        keys, began = self._keys[-12:], time.monotonic()
        entries = values.get_many(keys)
        ended = time.monotonic()
        for key in keys:
            value, revision = ("v", entries[key].revision) if key in entries else (None, 0)
            self.calls.append(Call(key, "read", began, ended, value, before=revision))

    def increment(self, values: blocking.KV) -> None:
        call = Call("counter", "put", time.monotonic())
        with contextlib.suppress(zl.OutcomeUnknown):
            count = values.increment("counter", ttl=HOUR)
            call = replace(call, value=str(count), made=count.revision, ended=time.monotonic())
        self.increments.append(call)

    def use(self, values: blocking.KV, seed: int, stop: threading.Event) -> None:
        chance = random.Random(seed)
        while not stop.wait(chance.uniform(0, 0.1)):
            with contextlib.suppress(*NOT_DONE):
                if chance.random() < 0.15:
                    self.put(values, chance.choice(TTLS))
                self.increment(values)
                self.read(values)

    def check(self, values: blocking.KV) -> None:
        eventually(lambda: not values.count("expiring/"), within=PATIENCE, what="all keys expired")
        counted = [call for call in self.increments if call.ended != OPEN]
        assert failure(self.calls + counted) is None
        assert {call.value for call in self.calls if call.kind == "read"} == {"v", None}
        counts = [int(call.value) for call in sorted(counted, key=lambda call: call.made)]
        assert counts == sorted(set(counts))
        assert counts[-1] <= int(values.get("counter").value) <= len(self.increments)


@contextlib.contextmanager
def checked_load(running: Servers) -> Iterator[History]:
    """Runs a client at each server, and at least two, during the block; then checks the history."""
    history, stop = History(), threading.Event()
    with contextlib.ExitStack() as stack:
        orders = [running.all[first:] + running.all[:first] for first in range(3)]
        clients = [
            stack.enter_context(blocking.Client(**options(running, "client", order)))
            for order in orders
        ]
        with ThreadPoolExecutor(len(clients)) as threads:
            users = [
                threads.submit(history.use, client.values, seed, stop)
                for seed, client in enumerate(clients)
            ]
            try:
                eventually(lambda: history.calls, within=PATIENCE, what="a put")
                yield history
            finally:
                stop.set()
        for user in users:
            user.result()
        history.check(clients[0].values)


def test_leaders_are_killed_while_one_clock_is_wrong(tmp_path: Path):
    with contextlib.closing(SkewedServers(tmp_path, 3)) as running:
        running.form()
        faults = Faults(running, seed=1)
        with checked_load(running):
            wrong = running.leader()
            running.clocks[wrong.node_id].move(3 * HOUR)
            time.sleep(WRONG_SECS)
            faults.kill_leader()
            running.lead(wrong)
            faults.run(5)


def test_the_clock_of_a_single_server_jumps_both_ways(tmp_path: Path):
    with contextlib.closing(SkewedServers(tmp_path, 1)) as running:
        server = running.form()
        with checked_load(running) as history:
            for skew in (-2 * HOUR, 3 * HOUR):
                running.clocks[server.node_id].move(skew)
                time.sleep(WRONG_SECS)
            # The jump is not taken for downtime, which would end the counter.
            server.kill()
            running.restart(server)
            time.sleep(1)
    read = next(call for call in history.calls if call.kind == "read" and call.value)
    late = max(call.ended for call in history.calls if call.ended != OPEN) + 1
    gone = replace(read, value=None, before=0, began=late, ended=late + 1)
    back = replace(read, began=late + 2, ended=late + 3)
    assert failure([*history.calls, gone, back]), "a key that comes back would not be noticed"

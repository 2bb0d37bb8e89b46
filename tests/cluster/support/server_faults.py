"""Faults of servers in a seeded order, the leader's above all."""

import random
import time
from collections import Counter

from tests.cluster.support.namespaces import Network
from tests.cluster.support.servers import OneServer, Servers

#: Share of the faults that the leader has.
LEADERS = 0.75
#: Longest fault, seconds: some elections. The shortest ones end before an election begins.
LONGEST = 5.0
#: Longest time between two faults, seconds.
CALM = 1.0


class Faults:
    """One fault at a time, all kinds in turns.

    Args:
        network: the network that the servers are on, if they can be cut from each other.
        clients: the host of the clients.
    """

    def __init__(
        self, running: Servers, seed: int, network: Network | None = None, clients: int = 0
    ) -> None:
        self._running = running
        self._random = random.Random(seed)
        self._network = network
        self._clients = clients
        self._kinds = {"killed": self._kill, "stopped": self._stop, "paused": self._pause}
        if network is not None:
            self._kinds |= {"cut off": self._cut_off, "cut from the servers": self._cut_servers}
        self._next: list[str] = []
        #: By kind.
        self.done: Counter[str] = Counter()
        #: Of these, those of a leader.
        self.of_leaders = 0

    def run(self, seconds: float) -> None:
        """Makes faults for so long, at least one; none is left at the end."""
        until = time.monotonic() + seconds
        while not self.done or time.monotonic() < until:
            leader = self._running.leader()
            time.sleep(self._random.uniform(0, CALM))
            if not self._next:
                self._next = self._random.sample(list(self._kinds), len(self._kinds))
            kind = self._next.pop()
            is_leader = self._random.random() < LEADERS
            server = leader if is_leader else self._random.choice(self._running.others(leader))
            self._kinds[kind](server)
            self.done[kind] += 1
            self.of_leaders += is_leader
        self._running.leader()

    def kill_leader(self) -> None:
        """Kills and restarts the leader, whatever the seed has chosen so far."""
        self._kill(self._running.leader())
        self.done["killed"] += 1
        self.of_leaders += 1
        self._running.leader()

    def _last(self) -> None:
        """Lets the fault last: how long is what is tested."""
        time.sleep(self._random.uniform(0, LONGEST))

    def _kill(self, server: OneServer) -> None:
        server.kill()
        self._running.restart(server)

    def _stop(self, server: OneServer) -> None:
        assert server.process is not None
        server.process.terminate()
        self._running.restart(server)

    def _pause(self, server: OneServer) -> None:
        server.pause()
        self._last()
        server.resume()

    def _cut_off(self, server: OneServer) -> None:
        """Nobody reaches it."""
        self._cut(server, [self._clients])

    def _cut_servers(self, server: OneServer) -> None:
        """Its clients reach it, and no server does."""
        self._cut(server, [])

    def _cut(self, server: OneServer, clients: list[int]) -> None:
        assert self._network is not None
        others = [other.node_id for other in self._running.others(server)]
        self._network.split([server.node_id], others + clients)
        self._last()
        self._network.heal()

"""Three servers and the workers of the load program, and the time limit of a whole run."""

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import httpx
import psutil

from tests.cluster.support.servers import OneServer, Servers
from tests.cluster.support.swarm import Swarm

_PAGE = 1000


class TimeIsUp(Exception):
    """The run has reached its time limit; the message says what it was waiting for."""


class Cluster:
    """The servers of a run, with the one that requests go to.

    Args:
        running: the servers, formed.
        program: the command that starts one.
        end: the `time.monotonic` at which every wait raises `TimeIsUp`.
    """

    def __init__(self, running: Servers, program: Sequence[str], end: float) -> None:
        self.running, self.program, self._end = running, program, end
        self.leader = running.leader()
        self.swarms: list[Swarm] = []
        #: The longest time that a request has taken since the step began, in seconds.
        self._slowest = 0.0

    def add_workers(self, stack: contextlib.ExitStack, count: int) -> None:
        """Start a process with more workers, and wait until they are connected."""
        wanted = self.workers()["connected"] + count
        token = self.running.token(uses=count).read_text().strip()
        name, life = f"swarm-{len(self.swarms)}", self._end - time.monotonic() + 60
        swarm = Swarm(self.running, count, token, name=name, replicas=True, seconds=life)
        self.swarms.append(stack.enter_context(swarm))
        self.wait(f"{wanted} workers", lambda: self.has_workers(wanted))

    def wait(self, what: str, check: Callable[[], bool], pause: float = 0.2) -> None:
        """Wait until `check` holds. A request that fails counts as "not yet"."""
        failure = ""
        while time.monotonic() < self._end:
            try:
                if check():
                    return
            except httpx.HTTPError as error:
                failure = f"; the last failure was {error!r}"
            for swarm in self.swarms:
                swarm.check()
            time.sleep(pause)
        raise TimeIsUp(what + failure)

    def request(self, method: str, path: str, body: Any = None, **params: Any) -> Any:
        """Make one request, and return its document."""
        began = time.monotonic()
        try:
            answer = self.leader.client.request(method, f"/api/v1/{path}", json=body, params=params)
        finally:
            self._slowest = max(self._slowest, time.monotonic() - began)
        if answer.is_client_error and answer.status_code not in (409, 429):
            raise SystemExit(f"{method} {path} was refused: {answer.text}")
        return answer.raise_for_status().json()

    def put(self, path: str, body: Any) -> None:
        """Repeat a write until it succeeds."""
        self.wait(f"PUT {path}", lambda: bool(self.request("PUT", path, body)), pause=0.01)

    def workers(self) -> dict[str, int]:
        """Return the counts of workers by state."""
        return dict(self.request("GET", "status")["workers"])

    def has_workers(self, count: int) -> bool:
        """Whether just so many are Ready, each with a session."""
        seen = self.workers()
        return seen["connected"] == seen["Ready"] == count

    def services(self, after: str, count: int) -> Iterator[dict[str, Any]]:
        """Yield the summaries of up to `count` services whose names follow `after`."""
        for left in range(count, 0, -_PAGE):
            for one in self.request("GET", "services", after=after, limit=min(left, _PAGE))[
                "items"
            ]:
                after = one["name"]
                yield one

    def events(self, after: int) -> Iterator[dict[str, Any]]:
        """Yield the events that follow a revision."""
        while page := self.leader.events(after):
            yield from page
            after = page[-1]["revision"]

    def memory_mib(self) -> list[float]:
        """Return the resident memory of each server but for that of files, the leader's first."""
        servers = sorted(self.running.up, key=lambda server: server is not self.leader)
        found = (psutil.Process(one.pid).memory_info() for one in servers)
        return [round((one.rss - one.shared) / 2**20, 1) for one in found]

    @contextlib.contextmanager
    def step(self, name: str, figures: dict[str, Any]) -> Iterator[None]:
        """Add the time and the costs of a step to its figures and print them, however it ends."""
        began, before, self._slowest = time.monotonic(), self._cpu_seconds(), 0.0
        try:
            yield
        finally:
            spent = {one: now - before.get(one, 0) for one, now in self._cpu_seconds().items()}
            figures |= {
                "seconds": round(time.monotonic() - began, 2),
                "servers_cpu_seconds": round(sum(spent.values()), 2),
                "leader_cpu_seconds": round(spent.get(self.leader, 0), 2),
                "slowest_request_seconds": round(self._slowest, 3),
                "server_mib": self.memory_mib(),
            }
            shown = ", ".join(f"{key} {value}" for key, value in figures.items())
            print(f"{name}: {shown}", flush=True)

    def _cpu_seconds(self) -> dict[OneServer, float]:
        return {one: sum(psutil.Process(one.pid).cpu_times()[:2]) for one in self.running.up}

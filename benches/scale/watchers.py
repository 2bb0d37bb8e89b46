"""What watches a cluster in production: an ingress, Prometheus, a resolver and a dashboard."""

import contextlib
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import httpx

from tests.cluster.support.dns import DnsServers
from tests.cluster.support.servers import OneServer

#: The service that they look for. Its name comes after those of all others.
WEB = {
    "name": "web",
    "exec": ["sleep", "infinity"],
    "replicas": 2,
    "ports": {"http": "auto"},
    "route": {"host": "web.example.com"},
    "disconnect": {"lost_after": "1s"},
}
#: What is polled, the seconds between two polls, and a text that a right answer has.
_POLLS = (
    ("/api/v1/services/web/endpoints", 1, '"web.'),
    ("/api/v1/discovery/traefik", 1, '"http://'),
    ("/api/v1/discovery/prometheus?port=http", 15, '"web.'),
    ("/metrics", 15, "zlayer_"),
    ("/api/v1/dashboard/services", 5, '"items"'),
    ("/api/v1/dashboard/nodes", 5, '"items"'),
)
_DNS_GAP_SECS, _ANSWER_SECS = 0.1, 20.0


class Watchers:
    """Watches at two servers until they stop, and keeps the time of each answer."""

    def __init__(self, running: DnsServers) -> None:
        self._running, self._stop = running, threading.Event()
        #: Seconds of each answer; None for one that failed, or had no endpoint.
        self._answers = defaultdict[str, list[float | None]](list)

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Watch at the present leader, and at one of its followers."""
        leader = self._running.leader()
        with contextlib.ExitStack() as stack:
            works: list[Callable[[], None]] = []
            for role, server in ("leader", leader), ("follower", self._running.others(leader)[0]):
                client = stack.enter_context(server.new_client(_ANSWER_SECS))
                asks = [
                    (path, gap, partial(_has, client, path, text)) for path, gap, text in _POLLS
                ]
                asks.append(("DNS", _DNS_GAP_SECS, partial(self._resolves, server)))
                asks.append(("/api/v1/dashboard/stream", 1, partial(self._reads_stream, client)))
                works += [
                    partial(self._repeat, server, f"{role} {what}", gap, ask)
                    for what, gap, ask in asks
                ]
            pool = stack.enter_context(ThreadPoolExecutor(len(works)))
            stack.callback(self._stop.set)
            futures = [pool.submit(work) for work in works]
            yield
        for future in futures:
            future.result()

    def take_figures(self) -> dict[str, Any]:
        """Sum up the answers of each watcher since the last call."""
        answers, self._answers = self._answers, defaultdict(list)
        return {
            what: {
                "asked": len(times),
                "failed": times.count(None),
                "slowest_seconds": round(max(filter(None, times), default=0), 3),
            }
            for what, times in sorted(answers.items())
        }

    def _repeat(self, server: OneServer, what: str, gap: float, ask: Callable[[], bool]) -> None:
        while True:
            began, took = time.monotonic(), None
            with contextlib.suppress(httpx.HTTPError, OSError):
                took = time.monotonic() - began if ask() else None
            if not server.is_up:
                return
            self._answers[what].append(took)
            if self._stop.wait(gap):
                return

    def _resolves(self, server: OneServer) -> bool:
        return bool(self._running.records(server, "_http._tcp.web", _ANSWER_SECS))

    def _reads_stream(self, client: httpx.Client) -> bool:
        """Read the dashboard's stream; return whether it has lasted to the end of the run."""
        headers = {"Accept": "text/event-stream"}
        with client.stream("GET", "/api/v1/dashboard/stream", headers=headers) as response:
            return any(self._stop.is_set() for _ in response.iter_raw())


def _has(client: httpx.Client, path: str, text: str) -> bool:
    return text in client.get(path).raise_for_status().text

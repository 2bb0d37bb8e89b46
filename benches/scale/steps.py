"""The steps of a run. Each adds its figures to the report, also if the time limit ends it."""

import contextlib
import math
import time
from collections import Counter
from dataclasses import dataclass
from functools import partial
from typing import Any

import httpx

from benches.scale.cluster import Cluster, TimeIsUp
from benches.scale.watchers import WEB, Watchers

#: The service that single changes are timed on. Its name comes before those of all others.
_PROBE = "probe"
#: Seconds that a worker lets pass between two reports.
_REPORT_GAP = 0.1
_SERVICE = {"exec": ["true"], "disconnect": {"lost_after": "1s"}}


@dataclass(frozen=True)
class Sizes:
    """The sizes of a run: `killed` of the `workers` are killed, and `samples` requests timed."""

    workers: int
    services: int
    replicas: int
    killed: int
    samples: int


def _name(index: int) -> str:
    return f"s{index:06}"


def _percentiles(seconds: list[float]) -> dict[str, float]:
    ranked = sorted(seconds)
    ranks = {f"p{share}": math.ceil(len(ranked) * share / 100) for share in (50, 99)}
    return {name: round(ranked[rank - 1] * 1000, 2) for name, rank in ranks.items()}


class Run:
    """One run on a cluster, which fills in a report."""

    def __init__(self, cluster: Cluster, sizes: Sizes, report: dict[str, Any]) -> None:
        self._cluster, self._sizes, self._report = cluster, sizes, report
        self._all = range(sizes.services)

    def take_steps(self, stack: contextlib.ExitStack, watchers: Watchers | None) -> None:
        """Take all steps; the workers and the watchers end with `stack`."""
        self._start_web()
        with self._step("enrolled"):
            self._cluster.add_workers(stack, self._sizes.workers - self._sizes.killed)
            self._cluster.add_workers(stack, self._sizes.killed)
        if watchers:
            stack.enter_context(watchers.watching())
        self._time_changes("empty")
        self._note_answers("empty", watchers)
        self._declare()
        with self._step("settled"):
            self._wait_done(self._all)
        self._note_answers("filling", watchers)
        self._time_changes("full")
        self._note_answers("full", watchers)
        self._update()
        self._kill_workers()
        self._kill_leader()
        self._restart_server()
        self._note_answers("updates_and_failures", watchers)

    def _start_web(self) -> None:
        """Give the watched service a real worker: the load program's are too old for a route."""
        cluster = self._cluster
        cluster.running.start_worker("web", cluster.running.token())
        cluster.put("services/web", WEB)
        cluster.wait("web", lambda: cluster.request("GET", "services/web")["ready"] == 2)
        cluster.leader.cli("node", "cordon", "web").check_returncode()

    def _note_answers(self, phase: str, watchers: Watchers | None) -> None:
        if watchers:
            figures = self._report.setdefault("watchers", {})[phase] = watchers.take_figures()
            print(f"watchers, {phase}: {figures}", flush=True)

    def _step(self, name: str) -> contextlib.AbstractContextManager[None]:
        return self._cluster.step(name, self._report.setdefault(name, {}))

    def _summaries(self, indexes: range) -> list[dict[str, Any]]:
        after = _name(indexes.start - 1) if indexes.start else "s"
        return list(self._cluster.services(after, len(indexes)))

    def _wait_done(self, indexes: range) -> None:
        def is_done() -> bool:
            return all(one["done_in_ms"] == 0 for one in self._summaries(indexes))

        self._cluster.wait("all services to be done", is_done, pause=0.5)

    def _time_changes(self, name: str) -> None:
        """Time a request for one small service, and one more replica of it until it is ready."""
        cluster, path = self._cluster, f"services/{_PROBE}"
        reads, scales = list[float](), list[float]()

        def has(ready: int | None) -> bool:
            first = next(cluster.services("", 1), {})
            return (first["ready"] if first.get("name") == _PROBE else None) == ready

        with self._step(name):
            probe = {**_SERVICE, "update": {"healthy_for": "0s"}}
            cluster.put(path, {**probe, "name": _PROBE, "replicas": 0})
            for count in range(1, self._sizes.samples + 1):
                began = time.monotonic()
                cluster.request("GET", path)
                reads.append((scaled := time.monotonic()) - began)
                cluster.request("POST", f"{path}/scale", {"replicas": count})
                cluster.wait("one more replica", partial(has, count), pause=0.001)
                scales.append(time.monotonic() - scaled)
                time.sleep(_REPORT_GAP)
            cluster.request("DELETE", path)
            cluster.wait("the removal of a service", lambda: has(None))
            self._report[name] |= {
                "request_ms": _percentiles(reads),
                "scale_ms": _percentiles(scales),
            }

    def _declare(self) -> None:
        tenths = self._report["tenths"] = []
        bounds = [self._sizes.services * number // 10 for number in range(11)]
        for number in range(10):
            tenths.append({"ready": 0, "is_whole": False})
            with self._cluster.step(f"tenth {number + 1}", tenths[-1]):
                self._declare_tenth(range(bounds[number], bounds[number + 1]), tenths[-1])

    def _declare_tenth(self, indexes: range, figures: dict[str, Any]) -> None:
        def is_ready() -> bool:
            figures["ready"] = sum(one["ready"] for one in self._summaries(indexes))
            return bool(figures["ready"] == len(indexes) * self._sizes.replicas)

        try:
            for index in indexes:
                self._apply(index)
        except TimeIsUp:
            with contextlib.suppress(httpx.HTTPError):
                is_ready()
            raise
        self._cluster.wait("the replicas of a tenth", is_ready, pause=0.1)
        figures["is_whole"] = True

    def _apply(self, index: int, **more: Any) -> None:
        service = {**_SERVICE, "name": _name(index), "replicas": self._sizes.replicas, **more}
        self._cluster.put(f"services/{_name(index)}", service)

    def _update(self) -> None:
        """Update a tenth of the services at once, each a quarter of its replicas at a time."""
        indexes = range(self._sizes.services // 10)
        policy = {"parallel": math.ceil(self._sizes.replicas / 4), "healthy_for": "1s"}
        with self._step("updated"):
            for index in indexes:
                self._apply(index, env={"VERSION": "2"}, update=policy)
            self._wait_done(indexes)
            updated = sum(one["ready"] for one in self._summaries(indexes) if one["version"] == 2)
            self._report["updated"]["replicas"] = updated

    def _kill_workers(self) -> None:
        cluster, sizes = self._cluster, self._sizes

        def is_whole() -> bool:
            return all(one["ready"] == sizes.replicas for one in self._summaries(self._all))

        with self._step("workers_killed"):
            began, figures = time.monotonic(), self._report["workers_killed"]
            cluster.swarms.pop().kill()
            cluster.wait("their leases", lambda: cluster.workers()["Unreachable"] >= sizes.killed)
            figures["unreachable_seconds"] = round(time.monotonic() - began, 1)
            cluster.wait("their replicas to be replaced", is_whole, pause=0.5)
            figures["replaced_seconds"] = round(time.monotonic() - began, 1)
            self._wait_done(self._all)

    def _kill_leader(self) -> None:
        cluster = self._cluster
        alive = self._sizes.workers - self._sizes.killed + 1  # With the worker of `web`.
        before = {one["name"]: one["revision"] for one in self._summaries(self._all)}
        killed, revision = cluster.leader, cluster.leader.revision()
        with self._step("leader_killed"):
            # It may become the next leader or not.
            cluster.leader = cluster.running.others(killed)[0]
            began, figures = time.monotonic(), self._report["leader_killed"]
            killed.kill()
            cluster.put("values/probe", {"value": ""})
            figures["value_written_seconds"] = round(time.monotonic() - began, 3)
            cluster.put(f"services/{_PROBE}", {**_SERVICE, "name": _PROBE, "replicas": 1})
            figures["service_written_seconds"] = round(time.monotonic() - began, 3)
            cluster.leader = cluster.running.leader()
            cluster.wait("the workers to be back", lambda: cluster.has_workers(alive))
            figures["workers_back_seconds"] = round(time.monotonic() - began, 1)
            self._wait_done(self._all)
            kinds = Counter(one["kind"] for one in cluster.events(revision))
            figures["suspected"] = kinds["suspect"] + kinds["unreachable"]
            # No replica starts or stops without a new revision of its service.
            after = self._summaries(self._all)
            figures["services_changed"] = sum(before[x["name"]] != x["revision"] for x in after)

    def _restart_server(self) -> None:
        cluster = self._cluster
        server = next(one for one in cluster.running.all if not one.is_up)
        revision = cluster.leader.revision()

        def has_caught_up() -> bool:
            server.check_up()
            return server.answers() and server.revision() >= revision

        with self._step("server_restarted"):
            cluster.running.start(server, cluster.program)
            cluster.wait("the server to catch up", has_caught_up)

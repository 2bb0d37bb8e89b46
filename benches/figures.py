"""Bars for speed, and what the newest result file says of one."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from benches.result_files import by_store, newest, reports
from zlayer_native.bench.stats import quantile

Result = Mapping[str, Any]
Values = Callable[[Result], Iterable[float]]


@dataclass(frozen=True)
class Bar:
    """One bar: a limit, and where its figure comes from."""

    what: str
    #: Such as `at most 20 KiB` or `at least 5 x`.
    bar: str
    #: Name of the result files, without the date.
    source: str
    #: What was measured, once a run; nothing if the file does not have it.
    values: Values
    #: Share of the values that the figure is not below: the median, unless the bar says otherwise.
    share: float = 0.5
    #: Whether it is one of the few figures that `docs/performance.md` opens with.
    is_main: bool = False

    @property
    def at_least(self) -> bool:
        return self.bar.startswith("at least")

    @property
    def limit(self) -> float:
        return float(self.bar.split()[2].replace(",", ""))

    @property
    def unit(self) -> str:
        return " ".join(self.bar.split()[3:])


@dataclass(frozen=True)
class Seen:
    """What a result file says of a bar."""

    figure: float
    least: float
    most: float
    runs: int

    def by_limit(self, bar: Bar) -> tuple[float, float, float]:
        """Return figure, least and most so that up to 1 the bar is met."""
        if bar.at_least:
            return bar.limit / self.figure, bar.limit / self.most, bar.limit / self.least
        # Nothing has a place on a logarithmic scale, too. Of what may not happen, one is too many.
        limit = bar.limit or 0.5
        found = (max(each / limit, 0.001) for each in (self.figure, self.least, self.most))
        figure, least, most = found
        return figure, least, most


def look(bar: Bar) -> Seen | None:
    """Return what the newest result file says of a bar; None if it was not measured."""
    result = newest(bar.source)
    values = sorted(bar.values(result)) if result else []
    if result is None or not values:
        return None
    return Seen(
        figure=quantile(values, bar.share),
        least=values[0],
        most=values[-1],
        runs=len(values),
    )


def path(*keys: str, by: float = 1) -> Values:
    """Return what reads a figure below these keys in every run, divided by `by`."""

    def values(result: Result) -> Iterator[float]:
        for report in reports(result):
            found: Any = report
            for key in keys:
                found = found.get(key, {})
            if isinstance(found, (int, float)):
                yield found / by

    return values


def _rounds(
    result: Result, runs: Mapping[str, Any], other: str, ours: str = "zlayer"
) -> Iterator[tuple[Any, Any]]:
    """Yield our run and the other's of each round; `other` is a pattern of its whole name."""
    named = by_store(result, runs)
    for name, theirs in named.items():
        if re.fullmatch(other, name):
            both = zip(named.get(ours, []), theirs, strict=ours in named)
            yield from ((mine, other_run) for mine, other_run in both if mine and other_run)


def beats_by(other: str, ours: str = "zlayer") -> Values:
    """Return what reads our heartbeats for each CPU-second by another server's."""
    key = "heartbeats_per_cpu_second"
    return lambda result: (
        mine[key] / theirs[key] for mine, theirs in _rounds(result, result["runs"], other, ours)
    )


def beats_figure(ours: str, read: Callable[[Result], float]) -> Values:
    """Return what reads a figure of our own runs in the comparison of heartbeats."""
    return lambda result: (read(run) for run in result["runs"].get(ours, []) if run)


def memory_kib(run: Result) -> float:
    """Read the memory for each connected worker."""
    return run["server_rss_bytes_per_worker"] / 1024


def beat_us(run: Result) -> float:
    """Read the server's CPU time for a heartbeat."""
    return 1e6 / run["heartbeats_per_cpu_second"]


def enrolment_ms(run: Result) -> float:
    """Read the server's CPU time for an enrolment."""
    return 1000 * run["enroll"]["server_cpu_seconds"] / run["enroll"]["count"]


def watches_by(other: str, ours: str = "zlayer") -> Values:
    """Return what reads our median time until a watcher has a change, by another store's."""

    def values(result: Result) -> Iterator[float]:
        runs: dict[str, list[Any]] = {}
        for one in result["rounds"]:
            runs.setdefault(one["store"], []).append(one.get("values"))
        both = _rounds(result, runs, other, ours)
        return (mine["p50_ms"] / theirs["p50_ms"] for mine, theirs in both)

    return values


def jobs_by(other: str, ours: str = "zlayer") -> Values:
    """Return what reads our tasks a second by another runner's."""
    return lambda result: (
        mine["per_second"] / theirs["per_second"]
        for mine, theirs in _rounds(result, result["rate"]["rounds"], other, ours)
    )


def spread_of(*keys: str) -> Values:
    """Return what reads the least, the median and the most of a result that keeps only those."""

    def values(result: Result) -> Iterable[float]:
        found: Any = result
        for key in keys:
            found = found[key]
        return found.values()

    return values


def paced_cpu(result: Result) -> Iterator[float]:
    """Read the server's CPU time while workers beat when told to, % of a core."""
    return (window["cpu_percent"] for window in result["runs"]["zlayer"])


def probes_cpu(result: Result) -> Iterator[float]:
    """Read the kernel's CPU time for a paced fleet's keepalive probes, % of a core."""
    if (percent := paced_costs(result, "zlayer")["probes_percent"]) is not None:
        yield percent


def paced_costs(result: Result, name: str) -> dict[str, float | None]:
    """Return an installation's medians for a paced fleet; None where probes were not sampled."""
    cpu, probes = (
        quantile(sorted(run[figure] for run in result["runs"][name]), 0.5)
        for figure in ("cpu_percent", "probes_per_second")
    )
    beats = result["fleets"][name]["paced"]["heartbeats_per_second"]
    kernel = None if result["probe_us"] is None else probes * result["probe_us"] / 1e4
    return {
        "cpu_percent": cpu,
        "probes_per_second": probes,
        "probes_percent": kernel,
        "beat_us": cpu * 1e4 / beats,
        "beat_with_probes_us": None if kernel is None else (cpu + kernel) * 1e4 / beats,
    }


def commits_by(other: str, depth: int, figure: str) -> Values:
    """Return what reads a figure of our commits by another store's, so many being in flight."""

    def values(result: Result) -> Iterator[float]:
        for mine, theirs in _rounds(result, result["runs"], other):
            loads = zip(mine["loads"], theirs["loads"], strict=True)
            yield from (a[figure] / b[figure] for a, b in loads if a["in_flight"] == depth)

    return values


def client_commits_by(other: str, depth: int, figure: str = "commits_per_second") -> Values:
    """Return what reads the same for clients in other processes."""

    def values(result: Result) -> Iterator[float]:
        rounds = result["commits_by_in_flight"][str(depth)]["rounds"]
        stores = {name: [one.get(name) for one in rounds] for name in rounds[0]}
        for mine, theirs in _rounds(result, stores, other):
            yield mine[figure] / theirs[figure]

    return values


def kills(result: Result) -> list[float]:
    """Read the seconds without writes after each kill of a leader."""
    return list(result["report"]["took_s"])


def beside_snapshot(phase: str) -> Values:
    """Return what reads the p99 of commits in a phase of a snapshot, by that before."""
    return lambda result: (
        each["p99_to_before"]
        for report in reports(result)
        for each in report["phases"]
        if each["phase"] == phase
    )


def per_python(result: Result) -> Iterator[float]:
    """Read how much longer a dict and a heap take for the renewals of many leases."""
    for report in reports(result):
        took = report["python_renew_many_of_a_million_leases_median_ms"]
        yield took["dict_and_heap"] / took["lease_table"]

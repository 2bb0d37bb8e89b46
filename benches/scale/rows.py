"""The figures of a report beside their targets."""

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

Report = Mapping[str, Any]


class Row(NamedTuple):
    """A figure and its target. `is_met` is None if the figure that decides was not measured."""

    what: str
    seen: str
    target: str
    is_met: bool | None

    def __str__(self) -> str:
        verdict = {True: "met", False: "MISSED", None: "not judged"}[self.is_met]
        return f"{verdict:10}  {self.what}: {self.seen} (target: {self.target})"


def rate(report: Report, count: int = 5) -> float | None:
    """Return the replicas that became ready in a second, in the first tenths as far as it got."""
    tenths = report.get("tenths", [])[:count]
    ready = sum(one["ready"] for one in tenths)
    return ready / sum(one["seconds"] for one in tenths) if ready else None


def replica_bytes(report: Report) -> float | None:
    """Return the growth of the largest server for each replica, up to the last whole tenth."""
    tenths = [one for one in report.get("tenths", []) if one["is_whole"]]
    if not tenths:
        return None
    growth = max(tenths[-1]["server_mib"]) - max(report["empty"]["server_mib"])
    return float(growth * 2**20 / sum(one["ready"] for one in tenths))


def rows(report: Report, baseline: Report | None = None) -> Iterator[Row]:
    """Yield each target with what a run has measured; two of them need the run of another build."""
    yield _flatness(report)
    other = baseline or {}
    what = "replicas ready in a second, over the first half"
    yield _beside(what, rate(report), rate(other), at_least=5)
    for key, what in (("request_ms", "a request"), ("scale_ms", "one more replica, until ready")):
        yield _full_over_empty(f"{what}, p99 in the full cluster over the empty one", report, key)
    yield _failover(report.get("leader_killed", {}))
    what = "bytes of a replica in the largest server"
    yield _beside(what, replica_bytes(report), replica_bytes(other), at_most=0.5)


def watcher_rows(report: Report, unwatched: Report | None) -> Iterator[Row]:
    """Yield the targets of a run with watchers; two of them need the same run without any."""
    phases = report.get("watchers", {})
    if "full" not in phases:
        return
    answers = [figures for phase in ("filling", "full") for figures in phases[phase].values()]
    asked, failed = (sum(figures[key] for figures in answers) for key in ("asked", "failed"))
    slowest = max((figures["slowest_seconds"] for figures in phases["full"].values()), default=0)
    seen = f"{failed} of {asked:,} failed; the slowest in the full cluster took {slowest} s"
    yield Row("requests of watchers", seen, "none fails; at most 1 s", not failed and slowest <= 1)
    if unwatched is None or "full" not in unwatched or unwatched["sizes"] != report["sizes"]:
        yield Row(
            "the cost of watchers", "no run of this size without them", "see --unwatched", None
        )
        return
    own, other = rate(report, 10) or 0, rate(unwatched, 10) or 1
    what = "replicas ready in a second, with watchers over without"
    yield Row(
        what,
        f"{own / other:.2f} ({own:,.0f} over {other:,.0f})",
        "at least 0.8",
        own >= 0.8 * other,
    )
    pairs = zip(*(sorted(run["full"]["server_mib"]) for run in (report, unwatched)), strict=True)
    own, other = max(pairs, key=lambda pair: pair[0] / pair[1])
    what = "memory of a server, with watchers over without"
    yield Row(
        what, f"{own / other:.2f} ({own} MiB over {other})", "at most 1.1", own <= 1.1 * other
    )


def _unreached(what: str, target: str) -> Row:
    return Row(what, "not reached", target, None)


def _flatness(report: Report) -> Row:
    what, target = "time of the last tenth over the first", "at most 1.5"
    tenths = [one for one in report.get("tenths", []) if one["is_whole"]]
    if len(tenths) < 10:
        return _unreached(what, target)
    first, last = (one["seconds"] / one["ready"] for one in (tenths[0], tenths[-1]))
    seen = f"{last / first:.2f} ({tenths[-1]['seconds']} s over {tenths[0]['seconds']} s)"
    return Row(what, seen, target, last <= 1.5 * first)


def _beside(
    what: str, own: float | None, other: float | None, at_least: float = 0, at_most: float = 0
) -> Row:
    bound = f"at least {at_least}" if at_least else f"at most {at_most}"
    target = f"{bound} times the baseline's"
    if own is None:
        return _unreached(what, target)
    if not other:
        return Row(what, f"{own:,.0f}, without a baseline", target, None)
    ratio = own / other
    is_met = ratio >= at_least if at_least else ratio <= at_most
    return Row(what, f"{ratio:.2f} ({own:,.0f} over {other:,.0f})", target, is_met)


def _full_over_empty(what: str, report: Report, key: str) -> Row:
    if key not in report.get("full", {}):
        return _unreached(what, "at most 3")
    empty, full = (report[name][key]["p99"] for name in ("empty", "full"))
    return Row(
        what, f"{full / empty:.2f} ({full} ms over {empty} ms)", "at most 3", full <= 3 * empty
    )


def _failover(figures: Report) -> Row:
    what, target = "leader killed", "writes within 1 s, no worker suspected, no service changed"
    if "services_changed" not in figures:
        return _unreached(what, target)
    value, service = figures["value_written_seconds"], figures["service_written_seconds"]
    suspected, changed = figures["suspected"], figures["services_changed"]
    seen = (
        f"a value written after {value} s and a service after {service} s, "
        f"{suspected} workers suspected, {changed} services changed"
    )
    return Row(what, seen, target, service <= 1 and not suspected and not changed)

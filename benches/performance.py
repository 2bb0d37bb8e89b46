"""Writes the figures and charts of the README and the manual, from result files.

`make performance` runs it. The pages' text is written by hand; what stands between the markers
`<!-- results: NAME -->` and `<!-- end of NAME -->` is replaced by what the newest files say.
"""

import os
import statistics
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.bars import BARS, NEWEST, NEWEST_TLS  # noqa: E402 - after the path is set
from benches.charts import Line, Row, lines_chart, number, rows_chart  # noqa: E402
from benches.figures import (  # noqa: E402
    Bar,
    Seen,
    beat_us,
    beats_by,
    beats_figure,
    client_commits_by,
    look,
    memory_kib,
    paced_costs,
)
from benches.peers.redis_table import DEFAULT, SYNCED, redis_tables  # noqa: E402
from benches.peers.turns import ratios, shown  # noqa: E402
from benches.python_table import SOURCES, python_table  # noqa: E402
from benches.result_files import (  # noqa: E402
    by_store,
    command,
    commit,
    newest,
    processor,
)
from benches.scale.rows import rows as scale_rows  # noqa: E402
from benches.scale.rows import watcher_rows  # noqa: E402
from zlayer_native.bench.stats import quantile  # noqa: E402

CHARTS = Path("docs/performance")
#: Change of the slope from one step to the next that counts as a bend. Chosen: above the noise.
BEND = 0.3
FIGURES = {
    "beats_per_cpu_second": "heartbeats for each server CPU-second",
    "commits_per_second": "commits a second, 64 in flight",
    "commit_cpu_seconds_per_1000": "server CPU for a commit",
    "leader_rss_mib": "leader's memory",
    "snapshot_ms": "time of a snapshot",
    "failover_ms": "leader killed until writes flow again",
}
UNITS = {
    "beats_per_cpu_second": "",
    "commits_per_second": "",
    "commit_cpu_seconds_per_1000": " ms",
    "leader_rss_mib": " MiB",
    "snapshot_ms": " ms",
    "failover_ms": " ms",
}

LOST_LEADERS = {
    "killed": "killed",
    "handed-over": "asked to hand over",
    "paused": "paused",
    "gone-silently": "on a host that is gone",
    "disk-stalled": "on a disk that stands still",
}

Charts = dict[str, str]


def summary(_: Charts) -> str:
    """Return the table of the main figures."""
    return "\n".join(_table(bar for bar in BARS if bar.is_main))


def redis(_: Charts) -> str:
    """Return the tables of a web application's calls, beside Redis."""
    if (result := newest("beside-redis")) is None:
        return _missing("make bench-redis")
    return f"{redis_tables(result)}\n\n{_source(result)}"


def python(_: Charts) -> str:
    """Return the table of a Python program's calls."""
    results = [result for result in map(newest, SOURCES) if result is not None]
    if len(results) < len(SOURCES):
        return _missing("make bench-python")
    return "\n\n".join([python_table(*results), "\n".join(map(_source, results))])


def further(_: Charts) -> str:
    """Return the table of the other figures, and that of all result files."""
    lines = _table(bar for bar in BARS if not bar.is_main)
    sources = filter(None, map(newest, sorted({bar.source for bar in BARS if look(bar)})))
    lines += ["", "| result file | command | commit | processor |", "|---|---|---|---|"]
    lines += [
        f"| `{one['file']}` | `{command(one)}` | `{commit(one)}` | {processor(one)} |"
        for one in sources
    ]
    return "\n".join(lines)


def _table(bars: Iterable[Bar]) -> list[str]:
    head = ["| what | result | range | runs |", "|---|---|---|---|"]
    return head + [_summary_line(bar, found) for bar in bars if (found := look(bar))]


def _summary_line(bar: Bar, found: Seen) -> str:
    spread = f"{number(found.least)} to {number(found.most)}" if found.runs > 1 else ""
    return f"| {bar.what} | {number(found.figure)} {bar.unit} | {spread} | {found.runs} |"


def heartbeats(charts: Charts) -> str:
    """Draw the heartbeats that each server absorbs."""
    if (result := newest("heartbeats")) is None:
        return _missing("make bench-compare")
    rows = [
        _row(name, [run["heartbeats_per_cpu_second"] for run in runs if run])
        for name, runs in _ours_first(by_store(result, result["runs"]))
    ]
    title = "Heartbeats for each server CPU-second"
    charts["heartbeats"] = rows_chart(title, "heartbeats, 1,000 mTLS connections", rows)
    return _with_source("heartbeats", title, result)


def paced(_: Charts) -> str:
    """Return the cost of a paced fleet with its keepalive probes, beside a saturated server's."""
    result, saturated = newest("paced"), newest("heartbeats")
    if result is None or saturated is None:
        return _missing("python benches/paced.py")
    lines = [
        "| | server CPU | probes a second | CPU for probes | CPU for a heartbeat | with probes |",
        "|---" * 6 + "|",
    ]
    units = (" %", "", " %", " µs", " µs")
    costs = zip(paced_costs(result, "zlayer").values(), units, strict=True)
    lines.append(f"| paced | {' | '.join(_cell(*cost) for cost in costs)} |")
    least = number(statistics.median(beats_figure("zlayer", beat_us)(saturated)))
    lines.append(f"| saturated | - | 0 | 0 % | {least} µs | {least} µs |")
    return "\n".join([*lines, "", _source(result)])


def commits(charts: Charts) -> str:
    """Draw the commits of three servers by how many are in flight."""
    if (result := newest("raft-compare")) is None:
        return _missing("make bench-raft-compare")
    lines = []
    for place, (name, runs) in enumerate(_ours_first(by_store(result, result["runs"]))):
        depths = zip(*(run["loads"] for run in runs if run), strict=True)
        points = [
            (same[0]["in_flight"], statistics.median(load["commits_per_second"] for load in same))
            for same in depths
        ]
        lines.append(Line(name, points, place))
    title = "Durable commits of three servers"
    charts["commits"] = lines_chart(title, "commits in flight", "commits a second", lines)
    return _with_source("commits", title, result)


def failover(charts: Charts) -> str:
    """Draw the time without a leader of each store."""
    if (result := newest("raft-compare")) is None or not result["failover"]:
        return _missing("make bench-raft-compare")
    rows = [
        _row(name, found["rounds_s"], " s")
        for name, found in _ours_first(by_store(result, result["failover"]))
    ]
    title = "Leader killed until writes flow again"
    charts["failover"] = rows_chart(title, "seconds: median, least and most", rows, log=True)
    return _with_source("failover", title, result)


def lost_leaders(_: Charts) -> str:
    """Return the time without writes and without beats, for each way to lose a leader."""
    lines = [
        "| the leader is | rounds | without writes | without beats | writes | lost | commit |",
        "|---|---|---|---|---|---|---|",
    ]
    for kind, what in LOST_LEADERS.items():
        if (result := newest(f"failover-{kind}")) is None:
            continue
        report = result["report"]
        pauses = [
            f"{number(quantile(report[key], 0.5))} s, {number(max(report[key]))} s"
            for key in ("took_s", "without_beats_s")
        ]
        cells = [what, report["rounds"], *pauses, f"{report['acknowledged']:,}", report["lost"]]
        lines.append(f"| {' | '.join(map(str, cells))} | `{commit(result)}` |")
    return "\n".join(lines)


def clients(_: Charts) -> str:
    """Return what clients in other processes see of three servers, at their leader."""
    return _clients_table("clients-compare")


def clients_at_follower(_: Charts) -> str:
    """Return what they see at a follower."""
    return _clients_table("clients-at-follower")


def _clients_table(source: str) -> str:
    if (result := newest(source)) is None:
        return _missing("make bench-clients-compare")
    lines = [
        "| in flight | store | commits/s | p50 ms | p99 ms | ours by it: commits/s |",
        "|---|---|---|---|---|---|",
    ]
    for depth, found in result["commits_by_in_flight"].items():
        names = [name for name in found["rounds"][0] if name.startswith(("zlayer", "etcd"))]
        runs = {name: [one[name] for one in found["rounds"]] for name in names}
        for name, of_store in _ours_first(by_store(result, runs)):
            cells = [
                number(statistics.median(run[figure] for run in of_store if run))
                for figure in ("commits_per_second", "p50_ms", "p99_ms")
            ]
            by_it = shown(ratios(runs["zlayer"], of_store, "commits_per_second"))
            cells.append("" if name == "zlayer" else by_it)
            lines.append(f"| {depth} | {name} | {' | '.join(cells)} |")
    return "\n".join([*lines, "", _source(result)])


def headline(_: Charts) -> str:
    """Return the README's figures; those beside etcd compare like with like."""
    names = ("heartbeats", "clients-compare", "failover", "paced", "python-clients")
    beats, puts, killed, fleet, calls = map(newest, names)
    if beats is None or puts is None or killed is None or fleet is None or calls is None:
        return _missing("make bench-compare bench-clients-compare bench-bars bench-python")
    get, put, lock = (
        calls["operations"][name]["1"]["ratio"]["median"]
        for name in ("get", "put", "lock and unlock")
    )
    report = fleet["fleets"]["zlayer"]
    phase, took = report["paced"], killed["report"]
    costs = paced_costs(fleet, "zlayer")
    cpu, probes = (_cell(costs[key], " %") for key in ("cpu_percent", "probes_percent"))
    memory = number(statistics.median(beats_figure("zlayer", memory_kib)(beats)))
    wrongly_lost = report["false_suspects"] + report["false_expiries"]
    beats_ratio = statistics.median(beats_by(NEWEST)(beats))
    puts_ratio = statistics.median(client_commits_by(NEWEST_TLS, 64)(puts))
    rows = {
        **_redis_rows(),
        "`get`, `put` and a lock from Python, one at a time": (
            f"{get:.1f}, {put:.1f} and {lock:.1f} times the rate of etcd 3.7's faster Python client"
        ),
        f"10,000 workers for {phase['seconds']:.0f} seconds": (
            f"{cpu} of a server core, and {probes} for the kernel's keepalive probes;"
            f" {wrongly_lost} wrongly marked as down"
        ),
        "server memory for each worker": f"{memory} KiB",
        "heartbeats per server CPU-second": f"{beats_ratio:.1f} times etcd 3.7's lease keepalives",
        "durable puts by a client, 64 in flight, over TLS": f"{puts_ratio:.1f} times etcd 3.7's",
        f"leader killed under load, {took['rounds']} times": (
            f"writes resume after {took['p50_s']} s (median); {took['lost']} acknowledged ones lost"
        ),
    }
    return "\n".join(["| | |", "|---|---|", *(f"| {a} | {b} |" for a, b in rows.items())])


def _redis_rows() -> dict[str, str]:
    """Return the README's rows on a guest beside Redis, if that was measured."""
    if (result := newest("beside-redis")) is None:
        return {}

    def listed(redis: str, *operations: str) -> str:
        calls = (result["calls"]["guest"][operation]["1 process"] for operation in operations)
        *others, last = (f"{call['ratios'][redis]['median']:.1f}" for call in calls)
        return f"{', '.join(others)} and {last}"

    main = ("get", "put", "lock and unlock")
    slowest = ("get 100 keys", "claim and complete an item")
    return {
        "`get`, `put` and a lock on a shared folder": (
            f"{listed(SYNCED, *main)} times the rate of Redis that syncs each write, as we do;"
            f" {listed(DEFAULT, *main)} with its defaults"
        ),
        "`get_many`, and a queue's claim": f"{listed(SYNCED, *slowest)} times Redis that syncs",
    }


def scale(_: Charts) -> str:
    """Return the figures of two million replicas, but for those that lack a run to compare with."""
    if (result := newest("scale")) is None:
        return _missing("make bench-scale")
    report, others = result["report"], (newest("scale-baseline"), newest("scale-unwatched"))
    baseline, unwatched = (one["report"] if one else None for one in others)
    lines = ["| what | result |", "|---|---|"]
    lines += [
        f"| {row.what} | {row.seen} |"
        for row in (*scale_rows(report, baseline), *watcher_rows(report, unwatched))
        if row.is_met is not None or report["stopped_waiting_for"]
    ]
    return "\n".join([*lines, "", *(_source(one) for one in (result, *others) if one)])


def growth(charts: Charts) -> str:
    """Return the slopes of each figure, and draw how it grows."""
    if (result := newest("growth")) is None:
        return _missing("make bench-growth")
    parts = []
    for by, found in result["growth"].items():
        points = found["points"]
        drawn = [figure for figure in FIGURES if figure in found["slopes"]]
        lines = [
            Line(FIGURES[figure], _relative(points, by, figure), place)
            for place, figure in enumerate(drawn)
        ]
        title = f"Growth with {by}"
        charts[f"growth-{by}"] = lines_chart(title, by, "times the first point's", lines)
        parts += [_image(f"growth-{by}", title), ""]
        heads = [number(point[by]) for point in points]
        parts += [f"| by {by} | {' | '.join(heads)} | slope | bends at |"]
        parts += ["|---" * (len(heads) + 3) + "|"]
        for figure in drawn:
            slopes = found["slopes"][figure]
            cells = [_cell(point[figure], UNITS[figure]) for point in points]
            bend = bends(slopes["steps"], [point[by] for point in points if point[figure]])
            cells += [f"{slopes['all']:.2f}", bend]
            parts.append(f"| {FIGURES[figure]} | {' | '.join(cells)} |")
        parts.append("")
    return "\n".join([*parts, _source(result)])


def bends(steps: Sequence[float], at: Sequence[float]) -> str:
    """Return the points at which the slope changes, with the slopes before and after."""
    found = [
        f"{number(at[place + 1])} ({before:.2f}, then {after:.2f})"
        for place, (before, after) in enumerate(pairwise(steps))
        if abs(after - before) > BEND
    ]
    return ", ".join(found) or "-"


def _relative(points: Iterable[Mapping[str, Any]], by: str, figure: str) -> list[tuple[float, Any]]:
    known = [point for point in points if point[figure]]
    return [(point[by], point[figure] / known[0][figure]) for point in known]


def _cell(value: float | None, unit: str) -> str:
    return f"{number(value)}{unit}" if value else "-"


def _ours_first(found: Mapping[str, Any]) -> list[tuple[str, Any]]:
    """Return the stores in an order that does not change: ours, then the newest of each."""
    names = sorted(found, reverse=True)
    names.sort(key=lambda name: name != "zlayer")
    return [(name, found[name]) for name in names if any(found[name])]


def _row(name: str, values: Sequence[float], unit: str = "") -> Row:
    middle = quantile(values, 0.5)
    text = f"{number(middle)}{unit}"
    return Row(name, middle, min(values), max(values), text, int(name != "zlayer"))


def _image(name: str, title: str) -> str:
    return f"![{title}]({CHARTS}/{name}.svg)"


def _source(result: Mapping[str, Any]) -> str:
    origin = f"commit `{commit(result)}`, on {processor(result)}"
    return f"`{result['file']}`: `{command(result)}`, {origin}."


def _with_source(name: str, title: str, result: Mapping[str, Any]) -> str:
    return f"{_image(name, title)}\n\n{_source(result)}"


def _missing(how: str) -> str:
    return f"This version has not been measured. To measure it, run `{how}`."


#: What stands between the markers of each page.
PAGES: dict[Path, Sequence[Callable[[Charts], str]]] = {
    Path("README.md"): [headline],
    Path("docs/performance.md"): [summary, redis, python, heartbeats, scale],
    Path("benches/results/README.md"): [
        further,
        paced,
        commits,
        clients,
        clients_at_follower,
        failover,
        lost_leaders,
        growth,
    ],
}


def render() -> dict[Path, str]:
    """Return the pages with new figures, and the charts, by their paths.

    Raises:
        SystemExit: a page lacks the markers of a block.
    """
    charts: Charts = {}
    files = {}
    for page, blocks in PAGES.items():
        text = (ROOT / page).read_text()
        for block in blocks:
            name = block.__name__
            begin, end = f"<!-- results: {name} -->", f"<!-- end of {name} -->"
            before, found, rest = text.partition(begin)
            _, found_end, after = rest.partition(end)
            if not (found and found_end):
                raise SystemExit(f"{page}: {begin} or {end} is missing")
            charts_from_page = os.path.relpath(CHARTS, page.parent)
            made = block(charts).replace(f"]({CHARTS}/", f"]({charts_from_page}/")
            text = f"{before}{begin}\n{made}\n{end}{after}"
        files[page] = text
    return {**files, **{CHARTS / f"{name}.svg": chart for name, chart in charts.items()}}


def main() -> None:
    """Write the pages and the charts, and print the figures that miss their targets."""
    files = render()
    (ROOT / CHARTS).mkdir(exist_ok=True)
    for old in (ROOT / CHARTS).glob("*.svg"):
        if old.relative_to(ROOT) not in files:
            old.unlink()
    for path, text in files.items():
        (ROOT / path).write_text(text)
        print(path)
    for bar in BARS:
        if (found := look(bar)) and found.by_limit(bar)[0] > 1:
            print(f"target missed: {bar.what}: {number(found.figure)} {bar.unit} ({bar.bar})")


if __name__ == "__main__":
    main()

"""Medians, ratios and the table of `raft.py`: no clock, no process."""

import statistics
from collections.abc import Mapping, Sequence
from typing import Any

from benches.peers import turns

FIGURES = ("commits_per_second", "p50_ms", "p99_ms", "cpu_seconds_per_1000")


def medians(runs: Sequence[Mapping[str, Any] | None]) -> dict[str, Any]:
    """Return the medians of one store's runs: `loads` by figure, and one commit in fdatasyncs.

    Each run has `loads` in the same order, and `fdatasync_us` of the same minute; None failed.
    """
    done = [run for run in runs if run]
    loads = [
        {
            "in_flight": same[0]["in_flight"],
            **{name: statistics.median(load[name] for load in same) for name in FIGURES},
        }
        for same in zip(*(run["loads"] for run in done), strict=True)
    ]
    alone = [
        load["p50_ms"] * 1000 / run["fdatasync_us"]["p50"]
        for run in done
        for load in run["loads"]
        if load["in_flight"] == 1
    ]
    return {
        "loads": loads,
        "one_in_fdatasyncs": round(statistics.median(alone), 2) if alone else None,
    }


def ratios(
    ours: Sequence[Mapping[str, Any] | None], others: Sequence[Mapping[str, Any] | None]
) -> list[dict[str, Any]]:
    """Return the spread of our figures divided by theirs of the same round, for each depth."""
    depths = [load["in_flight"] for load in next(run for run in ours if run)["loads"]]

    def at(place: int, runs: Sequence[Mapping[str, Any] | None]) -> list[Mapping[str, Any] | None]:
        return [run["loads"][place] if run else None for run in runs]

    return [
        {
            "in_flight": depth,
            **{name: turns.ratios(at(place, ours), at(place, others), name) for name in FIGURES},
        }
        for place, depth in enumerate(depths)
    ]


def cpu_bounds(figures: Mapping[str, Any], cores: int) -> dict[str, int]:
    """Return upper bounds of the commits per second, by number in flight.

    They assume that the servers had all cores: in the run they share the machine with the client.
    """
    return {
        str(load["in_flight"]): round(1000 * cores / load["cpu_seconds_per_1000"])
        for load in figures["loads"]
    }


def commit_table(stores: Mapping[str, Mapping[str, Any]]) -> str:
    """Return a Markdown table with a row for each number in flight and store."""
    lines = [
        "| in flight | store | commits/s | p50 ms | p99 ms | server CPU-s per 1,000 |",
        "|---|---|---|---|---|---|",
    ]
    for at, depth in enumerate(next(iter(stores.values()))["loads"]):
        for name, figures in stores.items():
            load = figures["loads"][at]
            lines.append(
                f"| {depth['in_flight']} | {name} | {load['commits_per_second']:,.0f}"
                f" | {load['p50_ms']:.2f} | {load['p99_ms']:.2f}"
                f" | {load['cpu_seconds_per_1000']:.3f} |"
            )
    return "\n".join(lines)


def ratio_table(by_store: Mapping[str, Sequence[Mapping[str, Any]]]) -> str:
    """Return a Markdown table of our figures divided by each store's: median and spread."""
    lines = [
        "| in flight | zlayer by | commits/s | p50 | p99 | server CPU |",
        "|---|---|---|---|---|---|",
    ]
    for same in zip(*by_store.values(), strict=True):
        for store, load in zip(by_store, same, strict=True):
            cells = " | ".join(turns.shown(load[name]) for name in FIGURES)
            lines.append(f"| {load['in_flight']} | {store} | {cells} |")
    return "\n".join(lines)


def failover_table(rows: Mapping[str, Mapping[str, Any]]) -> str:
    """Return a Markdown table with a row for each store."""
    lines = ["| store | kills | p50 s | p99 s | most s |", "|---|---|---|---|---|"]
    lines += [
        f"| {name} | {row['kills']} | {row['p50_s']:.2f} | {row['p99_s']:.2f}"
        f" | {row['max_s']:.2f} |"
        for name, row in rows.items()
    ]
    return "\n".join(lines)

"""The table of a Python program's calls in `docs/performance.md`, from their result files."""

from collections.abc import Iterator, Mapping
from typing import Any

from benches.peers.turns import shown

#: The result files that the table is made from.
SOURCES = ("python-clients", "python-calls", "replicated-compare")

Result = Mapping[str, Any]


def python_table(clients: Result, calls: Result, replicated: Result) -> str:
    """Return the table; the arguments are the results of `SOURCES`."""
    lines = ["| calls | relative to | median (range) |", "|---|---|---|"]
    lines += [f"| {' | '.join(row)} |" for row in _rows(clients, calls, replicated)]
    return "\n".join(lines)


def _rows(clients: Result, calls: Result, replicated: Result) -> Iterator[tuple[str, str, str]]:
    for name, by_in_flight in clients["operations"].items():
        in_flight = " and ".join(by_in_flight)
        ratios = "; ".join(shown(row["ratio"], 1) for row in by_in_flight.values())
        yield f"`Client`: {name}, {in_flight} in flight", "rate of etcd's client", ratios
    ratios = "; ".join(shown(ratio, 1) for ratio in replicated["zlayer_by_pysyncobj"].values())
    in_flight = ", ".join(replicated["zlayer_by_pysyncobj"])
    yield f"a replicated object, {in_flight} in flight", "rate of PySyncObj", ratios
    for pair, by_name in calls["ratios"].items():
        caller, _, baseline = pair.partition(" over ")
        for name, ratio in by_name.items():
            yield f"`{caller}`: {name}", f"time of `{baseline}`", shown(ratio)

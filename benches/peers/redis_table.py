"""The tables beside Redis in `docs/performance.md`, from the result of `beside_redis.py`."""

from collections.abc import Iterable, Mapping
from typing import Any

from benches.peers.turns import shown

SYNCED, DEFAULT = "Redis, synced", "Redis, default"


def redis_tables(result: Mapping[str, Any]) -> str:
    """Return a table of calls for each kind of caller, that of the application, and the floors."""
    tables = [
        _calls_table(caller, by_operation) for caller, by_operation in result["calls"].items()
    ]
    web = result["web"]
    web_rows = [
        [store, shown(rate, 0), shown(web["ratios"].get(store))]
        for store, rate in web["rates"].items()
    ]
    tables.append(_table(["FastAPI on", "requests a second", "our rate over it"], web_rows))
    floors = "; ".join(f"{name}, {shown(us, 0)} µs" for name, us in result["floors_us"].items())
    version = result["versions"]["redis-server"]
    return "\n\n".join([*tables, f"Redis was version {version}. The floors: {floors}."])


def _calls_table(caller: str, by_operation: Mapping[str, Any]) -> str:
    columns = [*next(iter(by_operation.values()))]
    first = columns[0]
    rows = [
        [
            operation,
            f"{by_column[first]['rates'][caller]['median']:,.0f}",
            *(shown(by_column[column]["ratios"][SYNCED]) for column in columns),
            shown(by_column[first]["ratios"][DEFAULT]),
        ]
        for operation, by_column in by_operation.items()
    ]
    ratios = [*(f"over synced: {column}" for column in columns), f"over default: {first}"]
    return _table([caller, f"calls a second, {first}", *ratios], rows)


def _table(head: list[str], rows: Iterable[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (head, ["---"] * len(head), *rows))

"""Sorts the tests into the tiers of `tiers.txt`, and measures what each of its rows costs.

`python -m tests.tiers` writes the costs of the last `.ci/run` and `make test-more` into that file.
"""

import json
import os
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

import pytest

from tests import forked

TESTS = Path(__file__).parent
TABLE = TESTS / "tiers.txt"
#: Processor seconds that each tier's rows may add up to, so that it keeps its time limit.
BUDGETS = {"quick": 300, "gate": 650, "more": 2_000}

_ROW = re.compile(rf"({'|'.join(BUDGETS)})[ \t]+(\d+)[ \t]+(\S+)")


@dataclass(frozen=True)
class Row:
    tier: str
    seconds: int
    #: Below `tests/`: `FOLDER`, `FILE` or `FILE::FUNCTION`.
    name: str


class Tiers:
    """The rows of a table. The most specific row decides for a test."""

    def __init__(self, text: str) -> None:
        self.rows: dict[str, Row] = {}
        for number, line in enumerate(map(str.strip, text.splitlines()), 1):
            if not line or line.startswith("#"):
                continue
            if not (found := _ROW.fullmatch(line)):
                why = f"expected `{'|'.join(BUDGETS)} SECONDS NAME`"
                raise pytest.UsageError(f"{TABLE.name}:{number}: {why}, got {line!r}")
            if found[3] in self.rows:
                raise pytest.UsageError(f"{TABLE.name}:{number}: {found[3]} has a row already")
            self.rows[found[3]] = Row(found[1], int(found[2]), found[3])

    def row_of(self, test: str) -> Row | None:
        """Returns the row of `FILE` or `FILE::FUNCTION`, if it has one."""
        file = PurePosixPath(test.partition("::")[0])
        names = (test, *map(str, (file, *file.parents)))
        return next((self.rows[name] for name in names if name in self.rows), None)

    def tier_of(self, test: str) -> str:
        """A file without a row runs in the gate, where `test_selections.py` asks for one."""
        return row.tier if (row := self.row_of(test)) else "gate"

    def tiers_in(self, file: str) -> set[str]:
        own = {row.tier for name, row in self.rows.items() if name.startswith(f"{file}::")}
        return {self.tier_of(file), *own}


def _name_of(item: pytest.Item) -> str:
    return item.nodeid.removeprefix("tests/").partition("[")[0]


class Selection:
    """The plugin of `--tier`."""

    def __init__(self, table: Tiers, wanted: list[str]) -> None:
        self._table, self._wanted = table, set(wanted)

    def pytest_ignore_collect(self, collection_path: Path, config: pytest.Config) -> bool | None:
        """Spares each process the imports of the other tiers."""
        if not collection_path.match("test_*.py"):
            return None
        file = collection_path.relative_to(config.rootpath / "tests").as_posix()
        return self._wanted.isdisjoint(self._table.tiers_in(file)) or None

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Keeps the tier's tests, costly files first, so that no long one is left for the end."""
        items[:] = [item for item in items if self._table.tier_of(_name_of(item)) in self._wanted]
        seconds: Counter[str] = Counter()
        for row in self._table.rows.values():
            if row.tier in self._wanted:
                seconds[row.name.partition("::")[0]] += row.seconds
        items.sort(key=lambda item: -seconds[_name_of(item).partition("::")[0]])


def _cpu_seconds() -> float:
    return sum(os.times()[:4]) + forked.cpu_seconds


class Costs:
    """The plugin of `--costs`: each test's processor time, with that of the children it ends.

    A guard is nobody's child, so replicas are not counted.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._seconds: Counter[str] = Counter()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Iterator[None]:
        before = _cpu_seconds()
        try:
            return (yield)
        finally:
            self._seconds[_name_of(item)] += _cpu_seconds() - before

    def pytest_sessionfinish(self) -> None:
        (self._folder / f"costs-{os.getpid()}.json").write_text(json.dumps(self._seconds))


def with_costs(text: str, costs: dict[str, float]) -> str:
    """Returns a table with these tests' seconds. Rows whose tests have not run stay as they are."""
    table = Tiers(text)
    seconds: Counter[str] = Counter()
    for test, cost in costs.items():
        if row := table.row_of(test):
            seconds[row.name] += cost

    def rewritten(row: re.Match[str]) -> str:
        return f"{row[1]:5} {round(seconds.get(row[3], int(row[2]))):4}  {row[3]}"

    return re.sub(f"^{_ROW.pattern}$", rewritten, text, flags=re.MULTILINE)


def main() -> None:
    costs: Counter[str] = Counter()
    for report in TESTS.parent.glob("target/stages/*/costs-*.json"):
        costs.update(json.loads(report.read_text()))
    if not costs:
        raise SystemExit("nothing has been measured: run `.ci/run` or `make test-more` first")
    TABLE.write_text(text := with_costs(TABLE.read_text(), costs))
    for tier, budget in BUDGETS.items():
        used = sum(row.seconds for row in Tiers(text).rows.values() if row.tier == tier)
        print(f"{tier}: {used} of {budget} processor seconds")


if __name__ == "__main__":
    main()

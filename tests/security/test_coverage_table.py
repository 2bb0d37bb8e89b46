"""The table of `README.md`: every row is there, and each of its files has a test of the row."""

import re
from pathlib import Path

import pytest

from tests.declared_tests import declared_tests

FOLDER = Path(__file__).parent
ROOT = FOLDER.parents[1]


def table() -> dict[str, tuple[list[str], str]]:
    """Files and what is not here, by row."""
    found = {}
    for line in (FOLDER / "README.md").read_text(encoding="utf-8").splitlines():
        match = re.fullmatch(r"\| (S\d+) \| [^|]+ \|([^|]*)\|([^|]*)\|", line)
        if match is not None:
            found[match[1]] = (re.findall(r"`([^`]+)`", match[2]), match[3].strip())
    return found


def rows_tested(path: Path) -> set[str]:
    """The rows that the file's tests have in their names: `s8_…`, `test_s8_…`, `test_s4_s5_…`."""
    prefixes = [re.match(r"(?:test_)?((?:s\d+_)*)", name) for name in declared_tests(path)]
    return {row for found in prefixes if found for row in re.findall(r"S\d+", found[1].upper())}


def test_every_row_is_in_the_table() -> None:
    assert list(table()) == [f"S{number}" for number in range(1, 30)]


@pytest.mark.parametrize("row", [f"S{number}" for number in range(1, 30)])
def test_a_row_has_a_test_that_names_it(row: str) -> None:
    files, _ = table()[row]
    assert files
    for file in files:
        assert (ROOT / file).is_file(), file
        assert row in rows_tested(ROOT / file), f"{file} has no test of {row}"


def test_every_security_test_is_in_the_table() -> None:
    named = {file for files, _ in table().values() for file in files}
    paths = (*FOLDER.glob("test_*.py"), *ROOT.glob("tests/unit/**/test_*.py"))
    with_rows = (path for path in paths if re.search(r"def test_s\d", path.read_text()))
    there = {str(path.relative_to(ROOT)) for path in with_rows}
    assert there
    assert there <= named


def test_every_row_that_a_rust_test_names_is_in_the_table() -> None:
    for path in (ROOT / "rust").glob("*/**/tests/**/*.rs"):
        for row in rows_tested(path):
            assert str(path.relative_to(ROOT)) in table()[row][0], (row, path)

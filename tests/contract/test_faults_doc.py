"""tests/faults.md names tests that exist."""

import re
from pathlib import Path

import pytest

from tests.cluster.long_runs.fencing import FAULTS
from tests.declared_tests import declared_tests

ROOT = Path(__file__).parents[2]
#: The column of tests, by the number of the fault.
ROWS = dict(re.findall(r"^\| (W\d+) \|.*\|(.*)\|$", (ROOT / "tests/faults.md").read_text(), re.M))
#: A file, and the tests that are named right after it.
FILE = re.compile(r"`([\w/-]+\.(?:py|rs))`(?:: (`\w+`(?:, `\w+`)*))?")


def test_each_fault_of_a_worker_has_a_row() -> None:
    assert list(ROWS) == [f"W{number}" for number in range(1, 23)]


@pytest.mark.parametrize("row", ROWS)
def test_a_row_names_tests_that_exist(row: str) -> None:
    files = FILE.findall(ROWS[row])
    assert files
    for file, names in files:
        tests = set(re.findall(r"\w+", names))
        assert tests, f"no test of {file} is named"
        assert tests <= set(declared_tests(ROOT / ("tests" if ".py" in file else "rust") / file))


@pytest.mark.parametrize("row", ROWS)
def test_other_names_in_the_table_are_faults_scenarios_or_invariants(row: str) -> None:
    rest = FILE.sub("", ROWS[row])
    assert set(re.findall(r'"([^"]+)"', rest)) <= set(FAULTS)
    simulator = ROOT / "rust/zlayer-sim/src"
    scenarios = re.findall(r'=> "(\w+)"', (simulator / "scenario.rs").read_text())
    invariants = [path.stem for path in simulator.glob("**/invariants/*.rs")]
    assert set(re.findall(r"`([^`]+)`", rest)) <= {*scenarios, *invariants}


def test_comments_and_helpers_are_not_tests(tmp_path: Path) -> None:
    python, rust = tmp_path / "test_a.py", tmp_path / "a.rs"
    python.write_text('"""def test_a():"""\n# def test_b():\ndef c(): ...\nasync def test_d(): ...')
    assert declared_tests(python) == ["test_d"]
    rust.write_text(
        "// #[test]\n// fn a() {}\n/*\n#[test]\nfn b() {}\n*/\n#[inline]\nfn c() {}\n"
        "#[test]\n#[ignore]\nfn d() {}\n#[test]\nfn e() {}\n#[tokio::test(x)]\nasync fn f() {}\n"
    )
    assert declared_tests(rust) == ["e", "f"]

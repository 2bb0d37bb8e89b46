"""Every test is run by exactly one stage of a tier, or by one part of the release check."""

import itertools
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from types import ModuleType

import pytest
import yaml

from tests import tiers

ROOT = Path(__file__).parents[3]
MAKEFILE = (ROOT / "Makefile").read_text()
TABLE = tiers.Tiers(tiers.TABLE.read_text())


def files_of(arguments: list[str]) -> list[Path]:
    """The test files that pytest collects with these paths and `--ignore` options."""
    ignored = [ROOT / word.partition("=")[2] for word in arguments if word.startswith("--ignore=")]
    paths = [ROOT / word for word in arguments if not word.startswith("-")]
    assert all(map(Path.exists, paths + ignored)), arguments
    files = [
        one for path in paths for one in (path.rglob("test_*.py") if path.is_dir() else [path])
    ]
    return [file for file in files if not any(map(file.is_relative_to, ignored))]


def test_every_slow_test_belongs_to_exactly_one_part(release_check: ModuleType):
    parts = {name: files_of(release_check.selection(name)) for name in release_check.SLOW_TESTS}
    assert sorted(itertools.chain(*parts.values())) == sorted(ROOT.glob("tests/**/test_*.py"))
    for name, files in parts.items():
        assert any("mark.slow" in file.read_text() for file in files), f"{name} has no slow test"


def test_the_workflow_runs_every_part(release_check: ModuleType):
    workflow = ROOT / ".github" / "workflows" / "ci.yml"
    if not (ROOT / ".git").exists():
        pytest.skip("the source distribution has no workflows")
    jobs = yaml.safe_load(workflow.read_text())["jobs"]
    parts = {"docs", *jobs["release-check"]["strategy"]["matrix"]["part"]}
    parts |= {one["part"] for one in jobs["bounds"]["strategy"]["matrix"]["include"]}
    assert parts == set(release_check.commands())


def test_every_other_test_is_selected_by_exactly_one_target():
    targets = re.findall(r'\$\(PYTEST\) (.*)-m "(.*)"', MAKEFILE)
    for tier, timing, slow in itertools.product(tiers.BUDGETS, [False, True], [False, True]):
        markers = {"timing": timing, "slow": slow}
        expressions = [wanted for options, wanted in targets if f"--tier {tier} " in options]
        assert sum(eval(wanted, {}, markers) for wanted in expressions) == (not slow), tier


def test_every_file_is_in_a_tier():
    files = [str(file.relative_to(tiers.TESTS)) for file in tiers.TESTS.rglob("test_*.py")]
    assert [file for file in files if not TABLE.row_of(file)] == [], "add rows to tests/tiers.txt"


def test_every_row_names_what_exists():
    for name in TABLE.rows:
        path, _, function = name.partition("::")
        assert (tiers.TESTS / path).exists(), f"tiers.txt names {path}, which is not below tests/"
        assert not function or f"def {function}(" in (tiers.TESTS / path).read_text(), name


@pytest.mark.parametrize("tier", tiers.BUDGETS)
def test_a_tier_is_within_its_budget(tier):
    assert (
        sum(row.seconds for row in TABLE.rows.values() if row.tier == tier) <= tiers.BUDGETS[tier]
    )


def test_the_gate_keeps_the_checks_of_releases_and_of_the_walls_between_projects():
    moved = [row.name for row in TABLE.rows.values() if row.tier == "more"]
    assert [name for name in moved if name.startswith(("compat", "cluster/projects"))] == []


def test_the_gate_runs_every_subject():
    folders = {tier: set() for tier in tiers.BUDGETS}
    for file in tiers.TESTS.rglob("test_*.py"):
        for tier in TABLE.tiers_in(str(file.relative_to(tiers.TESTS))):
            folders[tier].add(file.parent)
    assert folders["more"] <= folders["gate"] | folders["quick"]


def test_every_test_program_of_rust_is_in_one_tier():
    named = " ".join(re.findall(r"^RUST_\w+_PROGRAMS := (.*)", MAKEFILE, re.MULTILINE)).split()
    crates = {*ROOT.glob("rust/*"), *ROOT.glob("benches/*")} - {ROOT / "rust/zlayer-sim"}
    programs = [main.parent.name for crate in crates for main in crate.glob("tests/*/main.rs")]
    programs += [file.stem for crate in crates for file in crate.glob("tests/*.rs")]
    assert sorted(named) == sorted(programs)


SAMPLE = """
quick    1  unit
more     2  unit/test_b.py
gate     3  unit/test_b.py::test_x
"""

_SAMPLE_CONFTEST = f"""
from tests import tiers
from pathlib import Path
import os

def pytest_configure(config):
    config.pluginmanager.register(tiers.Selection(tiers.Tiers({SAMPLE!r}), [os.environ["TIER"]]))
    config.pluginmanager.register(tiers.Costs(Path.cwd()))
"""


@pytest.mark.parametrize(
    ("tier", "expected"),
    [
        ("quick", ["unit/test_a.py::test_x", "unit/test_a.py::test_y"]),
        (
            "gate",
            ["unit/test_b.py::test_x", "test_unlisted.py::test_x", "test_unlisted.py::test_y"],
        ),
        ("more", ["unit/test_b.py::test_y"]),
    ],
)
def test_pytest_runs_the_tests_of_the_most_specific_rows(tier, expected, tmp_path):
    (tmp_path / "tests/unit").mkdir(parents=True)
    (tmp_path / "conftest.py").write_text(_SAMPLE_CONFTEST)
    for name in ("unit/test_a.py", "unit/test_b.py", "test_unlisted.py"):
        (tmp_path / "tests" / name).write_text("def test_x(): pass\ndef test_y(): pass")
    env = os.environ | {"TIER": tier, "PYTHONPATH": str(ROOT), "PYTEST_ADDOPTS": ""}
    env["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, env=env, check=True)
    (costs,) = tmp_path.glob("costs-*.json")
    assert list(json.loads(costs.read_text())) == expected


def test_measured_costs_go_to_the_rows_of_their_tests():
    costs = {
        "unit/test_a.py::test_x": 4.2,
        "unit/test_c.py::test_x": 3,
        "unit/test_b.py::test_x": 9,
    }
    assert tiers.with_costs(SAMPLE, costs) == SAMPLE.replace("1", "7").replace("3", "9")
    assert tiers.with_costs(SAMPLE.replace("  unit", "\tunit"), {}) == SAMPLE


@pytest.mark.parametrize("line", ["nightly 1 ui", "gate ui", "gate 1 unit"])
def test_a_bad_row_is_refused_with_its_line(line):
    with pytest.raises(pytest.UsageError, match=r"tiers\.txt:5: "):
        tiers.Tiers(SAMPLE + line)

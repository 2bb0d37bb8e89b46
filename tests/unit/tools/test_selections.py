"""Every test is run by exactly one stage of the gate, or by one part of the release check."""

from __future__ import annotations

import itertools
import re
from pathlib import Path
from types import ModuleType

import pytest
import yaml

ROOT = Path(__file__).parents[3]


@pytest.fixture
def release_check(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(ROOT / "tools")
    import release_check

    return release_check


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


def test_every_other_test_is_selected_by_exactly_one_target_of_the_gate():
    expressions = re.findall(r'\$\(PYTEST\) .* -m "(.*)"', (ROOT / "Makefile").read_text())
    for quick, timing, slow in itertools.product([False, True], repeat=3):
        markers = {"quick": quick, "timing": timing, "slow": slow}
        assert sum(eval(one, {}, markers) for one in expressions) == (not slow), markers

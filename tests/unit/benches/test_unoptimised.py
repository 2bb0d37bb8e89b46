"""Figures of a development build do not become result files."""

import importlib
import re
import sys
from pathlib import Path

import pytest

from benches.peers.provenance import ROOT, require_optimised_core
from tests.results import FOLDER, keep
from zlayer_native._bridge import build

#: Modules of the scripts that write into `benches/results/`.
WRITERS = [
    ".".join(path.relative_to(ROOT).with_suffix("").parts)
    for path in sorted((ROOT / "benches").rglob("*.py"))
    if re.search(r'"benches" / "results"|write_result\(', source := path.read_text())
    and "def main(" in source
]


def test_the_scripts_are_found() -> None:
    assert {"benches.repeated", "benches.peers.compare", "benches.python_calls"} <= set(WRITERS)


@pytest.mark.parametrize("module", WRITERS)
def test_a_script_refuses_before_it_measures(module: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(build, "is_optimised", lambda: False)
    monkeypatch.setattr(sys, "argv", [module])
    monkeypatch.setattr("subprocess.Popen.__init__", lambda *_, **__: pytest.fail("it measures"))
    with pytest.raises(SystemExit, match="make build-release"):
        importlib.import_module(module).main()


def test_a_long_test_keeps_its_result_only_from_an_optimised_core(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(FOLDER, str(tmp_path))
    monkeypatch.setattr(build, "is_optimised", lambda: False)
    with pytest.raises(AssertionError, match="make build-release"):
        keep("name", "what", "test", {})
    assert list(tmp_path.glob("name-*")) == []
    monkeypatch.setattr(build, "is_optimised", lambda: True)
    require_optimised_core()
    keep("name", "what", "test", {})
    assert len(list(tmp_path.glob("name-*.json"))) == 1

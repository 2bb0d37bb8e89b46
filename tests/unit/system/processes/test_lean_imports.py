"""Skipping and deferring the imports that a library does not need."""

import importlib
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from zlayer_native.system.processes.lean_imports import defer_init, without

#: A module of the standard library that no other one here needs.
NAME = "this"


def test_a_module_is_not_there_within_the_block_and_is_afterwards(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delitem(sys.modules, NAME, raising=False)
    with without(NAME), pytest.raises(ImportError):
        importlib.import_module(NAME)
    assert importlib.import_module(NAME).__name__ == NAME


def test_an_already_imported_module_stays_available() -> None:
    with without("json"):
        assert importlib.import_module("json") is sys.modules["json"] is not None


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """A package whose `__init__` passes on a name of each of its two modules."""
    folder = tmp_path / "deferred"
    folder.mkdir()
    (folder / "__init__.py").write_text("from .light import A\nfrom .heavy import B\n")
    (folder / "light.py").write_text("A = 1\n")
    (folder / "heavy.py").write_text("B = 2\n")
    monkeypatch.syspath_prepend(tmp_path)
    yield folder.name
    for name in ("deferred", "deferred.light", "deferred.heavy"):
        sys.modules.pop(name, None)


def test_a_deferred_init_runs_only_for_a_name_that_needs_it(package: str) -> None:
    defer_init(package, A="light")
    module = importlib.import_module(package)
    assert module.A == importlib.import_module(f"{package}.light").A == 1
    assert not hasattr(module, "__wrapped__")
    assert f"{package}.heavy" not in sys.modules
    assert module.B == 2
    assert not hasattr(module, "C")


def test_nothing_is_deferred_of_a_package_that_is_loaded_or_missing(package: str) -> None:
    module = importlib.import_module(package)
    defer_init(package)
    defer_init("no_such_package")
    defer_init("no_such_package.module")
    assert sys.modules[package] is module
    assert "no_such_package" not in sys.modules


def test_a_deferred_module_runs_once_and_all_threads_get_it_whole(
    package: str, tmp_path: Path
) -> None:
    (tmp_path / package / "slow.py").write_text(
        "import time, deferred\ndeferred.A += 1\ntime.sleep(0.05)\nC = 3\n"
    )
    defer_init(f"{package}.slow")
    try:
        importlib.import_module(f"{package}.slow")
        parent = sys.modules[package]
        assert parent.A == 1
        with ThreadPoolExecutor(4) as threads:
            assert list(threads.map(lambda _: parent.slow.C, range(4))) == [3] * 4
        assert parent.A == 2
    finally:
        del sys.modules[f"{package}.slow"]

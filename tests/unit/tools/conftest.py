import importlib
from pathlib import Path

import pytest


@pytest.fixture
def release_check(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[3] / "tools")
    return importlib.import_module("release_check")

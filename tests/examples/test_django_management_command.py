"""A management command that two machines start at the same time."""

from __future__ import annotations

import importlib
import io
import os
import sys
from collections.abc import Callable, Iterator
from types import ModuleType

import pytest

from tests.examples.conftest import STAND_INS
from zlayer_native import blocking

pytestmark = pytest.mark.cluster


@pytest.fixture
def example(monkeypatch: pytest.MonkeyPatch) -> Iterator[ModuleType]:
    """The example. Other tests see no Django, as some libraries look whether it is loaded."""
    monkeypatch.setattr(sys, "path", [*sys.path, STAND_INS])
    yield importlib.import_module("examples.django_management_command")
    for name in list(sys.modules):
        if name.startswith(("django", "examples.django")):
            del sys.modules[name]


def test_the_command_runs_once_at_a_time(
    example: ModuleType,
    settings: Callable[[str], dict[str, object]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(example, "CLUSTER", settings("django_management_command"))
    output = io.StringIO()
    with (
        blocking.Client(**example.CLUSTER) as other,
        other.lock("close-month"),
        pytest.raises(example.CommandError, match=f"it runs already, in .*:{os.getpid()}$"),
    ):
        example.Command(stdout=output).handle()
    assert output.getvalue() == ""
    example.Command(stdout=output).handle()
    assert output.getvalue().startswith("closed under fence ")

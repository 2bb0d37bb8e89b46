"""The interpreter of helper processes, in programs that are not `python`."""

import multiprocessing.spawn
import sys
from pathlib import Path

import pytest

from zlayer_native.errors import ZLayerError
from zlayer_native.system.processes.interpreter import find_interpreter


def test_an_ordinary_interpreter_is_itself():
    assert find_interpreter() == sys.executable


def test_a_program_that_embeds_python_is_not_started_again(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(sys, "executable", "/usr/bin/uptime")
    multiprocessing.spawn.set_executable(sys.executable)
    try:
        found = find_interpreter()
    finally:
        monkeypatch.undo()
        multiprocessing.spawn.set_executable(sys.executable)
    assert Path(found).name.startswith("python")


def test_an_executable_set_by_the_program_is_used():
    multiprocessing.spawn.set_executable("/opt/app/interpreter")
    try:
        assert find_interpreter() == "/opt/app/interpreter"
    finally:
        multiprocessing.spawn.set_executable(sys.executable)


def test_without_an_interpreter_the_refusal_says_how_to_name_one(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
):
    monkeypatch.setattr(sys, "executable", "/opt/app/frozen")
    multiprocessing.spawn.set_executable(sys.executable)
    for prefix in ("exec_prefix", "base_exec_prefix"):
        monkeypatch.setattr(sys, prefix, str(tmp_path))
    try:
        with pytest.raises(ZLayerError, match=r"'/opt/app/frozen'; set one with .*set_executable"):
            find_interpreter()
    finally:
        monkeypatch.undo()
        multiprocessing.spawn.set_executable(sys.executable)

"""The module names of releases up to 0.2.0 still work, wherever programs have kept them."""

from __future__ import annotations

import importlib
import importlib.util
import io
import os
import pickle
import re
import subprocess
import sys
from pathlib import Path

import pytest

import zlayer_native as zl
from zlayer_native._moved import MOVED
from zlayer_native.model.workload import blocks

#: What the workers of releases start, beside `python -m zlayer_native.cli` and their replicas.
HELPERS = ("worker.enroll_helper", "replicas.preparing.helper_main", "daemon.worker_config")


def python(*words: str, **options: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, *words], capture_output=True, text=True, **options)


def test_each_row_leads_to_a_module_and_hides_none():
    package = Path(zl.__file__).parent
    for old, new in MOVED.items():
        assert importlib.util.find_spec(f"zlayer_native.{new}"), f"{old} has no {new}"
        path = package / old.replace(".", "/")
        assert not path.with_suffix(".py").exists(), old
        assert not (path / "__init__.py").exists(), old


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("config", "node.config"),
        ("config.load", "node.config.load"),
        ("config.readers.source", "model.readers.source"),
        ("cluster.jobs.model", "model.views.jobs"),
        ("log", "system.log"),
    ],
)
def test_an_old_name_gives_the_same_module_and_leaves_it_unchanged(old, new):
    module = importlib.import_module(f"zlayer_native.{old}")
    assert module is importlib.import_module(f"zlayer_native.{new}")
    assert module.__name__ == module.__spec__.name == f"zlayer_native.{new}"


def test_an_unknown_module_is_not_found():
    with pytest.raises(ModuleNotFoundError, match=r"zlayer_native\.config\.nothing"):
        importlib.import_module("zlayer_native.config.nothing")


def test_a_pickle_finds_its_class():
    assert pickle.loads(b"czlayer_native.services.blocks\nResources\n.") is blocks.Resources


@pytest.mark.parametrize(
    "value", [zl.Job(name="a", exec=["true"]), zl.Service(name="a", exec=["true"])]
)
def test_a_pickle_gets_the_defaults_of_keys_that_its_release_lacked(value):
    state = value.__getstate__()
    # Every release has `place`.
    state["__dict__"] = {key: state["__dict__"][key] for key in {*value.model_fields_set, "place"}}
    loaded = type(value).__new__(type(value))
    loaded.__setstate__(state)
    assert loaded == value


def test_the_helpers_of_a_running_worker_are_found():
    code = "".join(f"from zlayer_native.{name} import main\n" for name in HELPERS)
    python("-c", code, check=True)


def test_a_program_runs_under_its_old_name(tmp_path):
    (tmp_path / "pynvml.py").write_text("raise SystemExit(17)")
    assert python("-m", "zlayer_native.machine.nvml", cwd=tmp_path).returncode == 17


class WithoutThePackage(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> object:
        assert not module.startswith("zlayer_native"), (module, name)
        return super().find_class(module, name)


@pytest.mark.parametrize("helper", ["cli.worker_config", "daemon.worker_config"])
def test_a_running_worker_reloads_without_loading_a_class_of_today(helper, tmp_path):
    code = f"from zlayer_native.{helper} import main; main()"
    words = ["--server", "127.0.0.1:1", "--data-dir", str(tmp_path), "--log-level", "debug"]
    clean = {name: value for name, value in os.environ.items() if not name.startswith("ZLAYER")}
    answer = subprocess.check_output([sys.executable, "-c", code, "1", "0", *words], env=clean)
    values = WithoutThePackage(io.BytesIO(answer.removeprefix(b"+"))).load().values
    assert values["log.level"] == "debug"


@pytest.mark.parametrize("area", ["cluster", "enroll", "worker"])
def test_loggers_stay_below_the_names_that_users_filter_on(area):
    sources = "".join(map(Path.read_text, Path(zl.__file__).parent.glob(f"node/{area}/**/*.py")))
    names = re.findall(r"get_logger\((.*?)\)", sources)
    assert names
    assert [name for name in names if not name.startswith(f'"zlayer_native.{area}.')] == []

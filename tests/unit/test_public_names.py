"""What `import zlayer_native` promises: every public name, and nothing heavy."""

from __future__ import annotations

import ast
import importlib
import inspect
import pkgutil
import subprocess
import sys

import pytest

import zlayer_native
from zlayer_native import errors

HEAVY = ("grpc", "pydantic", "rich", "typer", "cryptography", "starlette", "uvicorn", "yaml")

#: Packages whose code runs in the programs that embed the library.
IN_PROGRAMS = ("blocking", "client.coordination", "client.library", "node.cluster", "node.worker")

#: Names of earlier releases, and the current ones.
RENAMED = {
    "ClusterConfig": "ClusterMode",
    "Entry": "KeyValue",
    "EventsLost": "EventsCompacted",
    "Term": "Leadership",
}


def test_every_public_name_is_there():
    for name in zlayer_native.__all__:
        assert getattr(zlayer_native, name) is not None, name
    assert set(zlayer_native.__all__) == {*dir(zlayer_native), *RENAMED}
    for old, new in RENAMED.items():
        assert getattr(zlayer_native, old) is getattr(zlayer_native, new)
        assert old not in dir(zlayer_native)


CONTRACT = (
    "ClusterMode",
    "SingleNode",
    "Raft",
    "Static",
    "WorkerTier",
    "RaftPeer",
    "StaticPeer",
    "AdaptiveTtlConfig",
    "Config",
    "Cluster",
    "Worker",
    "load_config",
    "blocking",
)


@pytest.mark.parametrize("name", CONTRACT)
def test_the_names_of_the_contract_are_at_the_top(name):
    assert name in zlayer_native.__all__


def test_every_error_is_at_the_top():
    classes = [value for value in vars(errors).values() if isinstance(value, type)]
    defined = {kind.__name__ for kind in classes if issubclass(kind, errors.ZLayerError)}
    assert len(defined) > 30
    assert defined <= set(zlayer_native.__all__)


def test_programs_meet_no_other_errors():
    """What runs in a program's own process raises those of the one tree."""
    packages = [importlib.import_module(f"zlayer_native.{name}") for name in IN_PROGRAMS]
    for package in packages:
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            for value in vars(importlib.import_module(module.name)).values():
                if isinstance(value, type) and issubclass(value, errors.ZLayerError):
                    assert getattr(errors, value.__name__, None) is value, value


def test_every_public_class_names_the_package():
    """Asked of the defining module, in a process that has not used the package's name for it."""
    code = (
        "import pickle, pkgutil, zlayer_native._export_table as table\n"
        "for name, target in table.EXPORTS['zlayer_native'].items():\n"
        "    value = pkgutil.resolve_name(target)\n"
        "    if isinstance(value, type):\n"
        "        assert value.__module__ == 'zlayer_native', (name, value.__module__)\n"
        "        assert pickle.loads(pickle.dumps(value)) is value, name\n"
    )
    subprocess.run([sys.executable, "-c", code], check=True)


@pytest.mark.parametrize(
    "below", ["", ".blocking", ".node.cluster", ".node.config", ".model.services", ".node.worker"]
)
def test_a_package_exports_what_type_checkers_see(below):
    package = importlib.import_module(f"zlayer_native{below}")
    (block,) = (one for one in ast.parse(inspect.getsource(package)).body if type(one) is ast.If)
    seen = [alias.asname for line in block.body for alias in line.names]
    assert sorted(seen) == package.__all__, "run `make exports`"
    for name in seen:
        assert getattr(package, name) is not None, name


def test_an_old_name_works_as_the_first_one_used():
    code = "from zlayer_native import ClusterConfig; ClusterConfig.load(env={})"
    subprocess.run([sys.executable, "-c", code], check=True)


def test_an_unknown_name_is_an_attribute_error():
    assert not hasattr(zlayer_native, "no_such_name")


def test_importing_loads_nothing_heavy():
    code = (
        "import sys, zlayer_native\n"
        "from zlayer_native import LeaseTable, AdaptiveTtlConfig, ManualClock\n"
        f"print([name for name in {HEAVY!r} if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"


def test_help_loads_neither_the_servers_nor_the_core():
    code = (
        "import sys\n"
        "from zlayer_native.cli import main\n"
        "sys.argv = ['zlayerd', '--help']\n"
        "try:\n"
        "    main()\n"
        "except SystemExit as end:\n"
        "    assert not end.code\n"
        "heavy = ('grpc', 'pydantic', 'cryptography', 'starlette', 'zlayer_native._native')\n"
        "print('LOADED', [name for name in heavy if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip().endswith("LOADED []")

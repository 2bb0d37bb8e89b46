"""What `import zlayer_native` promises: every public name, and nothing heavy."""

import importlib
import inspect
import pickle
import pkgutil
import re
import subprocess
import sys
from pathlib import Path

import pytest

import zlayer_native
from zlayer_native import errors

HEAVY = ("grpc", "pydantic", "rich", "typer", "cryptography", "starlette", "uvicorn", "yaml")

#: Packages whose code runs in the programs that embed the library.
IN_PROGRAMS = ("blocking", "client.connection", "library", "node.cluster", "node.worker")


def test_every_public_name_is_there():
    for name in zlayer_native.__all__:
        assert getattr(zlayer_native, name) is not None, name
    assert set(zlayer_native.__all__) == set(dir(zlayer_native))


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
    for name in zlayer_native.__all__:
        if isinstance(value := getattr(zlayer_native, name), type):
            assert value.__module__ == "zlayer_native", name
            assert pickle.loads(pickle.dumps(value)) is value, name


@pytest.mark.parametrize(
    "below", [".blocking", ".library.blocking", ".api", ".node.config", ".model.services"]
)
def test_every_name_that_a_package_exports_lazily_exists(below):
    package = importlib.import_module(f"zlayer_native{below}")
    for name in package.__all__:
        assert getattr(package, name) is not None, name


@pytest.mark.parametrize("package", [zlayer_native, zlayer_native.blocking])
def test_help_and_mocks_can_read_every_signature(package):
    """`inspect.signature` evaluates annotations, in which a method `list` hides the built-in."""
    for name in package.__all__:
        if isinstance(kind := getattr(package, name), type):
            for _, method in inspect.getmembers_static(kind, inspect.isfunction):
                inspect.signature(method)


def test_the_configuration_works_as_the_first_name_used():
    code = "from zlayer_native import ClusterMode; ClusterMode.default(); ClusterMode.load(env={})"
    subprocess.run([sys.executable, "-c", code], check=True)


@pytest.mark.parametrize(
    ("folder", "area"),
    [
        ("node/cluster", "cluster"),
        ("node/admission", "enroll"),
        ("node/worker", "worker"),
        ("enrollment", "worker"),
    ],
)
def test_loggers_stay_below_the_names_that_users_filter_on(folder, area):
    files = Path(zlayer_native.__file__).parent.glob(f"{folder}/**/*.py")
    names = re.findall(r"get_logger\((.*?)\)", "".join(map(Path.read_text, files)))
    assert names
    assert [name for name in names if not name.startswith(f'"zlayer_native.{area}.')] == []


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

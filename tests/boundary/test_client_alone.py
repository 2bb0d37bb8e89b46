"""An installation for macOS or Windows: no extension, and none of the packages for Linux alone."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.boundary.client_imports import IMPORTS
from tests.harness import cluster
from tests.installations import ONLY_ON_LINUX
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas
from zlayer_native import _native
from zlayer_native._bridge import backup
from zlayer_native.errors import CoreError
from zlayer_native.model import backup_frame
from zlayer_native.model.scalars import signals
from zlayer_native.model.version import VERSION

HIDING = """
import sys
class Absent:
    def find_spec(self, name, path, target=None):
        if name in {names!r}:
            raise ModuleNotFoundError(f"No module named {{name!r}}", name=name)
sys.meta_path.insert(0, Absent())
"""
#: Imports the launcher's modules without the modules and names that only POSIX has.
LAUNCHER_IMPORTS = """
import importlib, os, pkgutil, signal, socket, subprocess, sys, tempfile
from zlayer_native.slurm import launcher
sys.modules.update(dict.fromkeys(["fcntl", "grp", "pty", "pwd", "resource", "termios", "tty"]))
on_windows = {"SIGABRT", "SIGFPE", "SIGILL", "SIGINT", "SIGSEGV", "SIGTERM"}
for name in signal.Signals.__members__.keys() - on_windows:
    delattr(signal, name)
del socket.AF_UNIX, os.fork, os.geteuid, os.getuid, os.killpg, os.setsid, os.uname
del os.O_CLOEXEC, os.O_DIRECTORY, os.O_NOFOLLOW, os.O_NONBLOCK, os.O_PATH, os.WNOHANG
for found in pkgutil.walk_packages(launcher.__path__, launcher.__name__ + "."):
    importlib.import_module(found.name)
"""


@pytest.fixture
def laptop(tmp_path: Path) -> dict[str, str]:
    """The variables of a process that lacks these modules; its children lack them too."""
    (hiding := tmp_path / "hiding").mkdir()
    names = {"zlayer_native._native", *ONLY_ON_LINUX}
    (hiding / "sitecustomize.py").write_text(HIDING.format(names=names))
    return {**os.environ, "PYTHONPATH": str(hiding), "XDG_CONFIG_HOME": str(tmp_path / "config")}


def test_all_of_the_client_can_be_imported(laptop: dict[str, str]):
    as_on_windows = "import sys; sys.modules['fcntl'] = None"
    subprocess.run([sys.executable, "-c", as_on_windows + IMPORTS], env=laptop, check=True)


@pytest.mark.parametrize("name", ["Cluster", "Worker", "Client", "blocking.Cluster"])
def test_a_name_that_needs_linux_says_so(laptop: dict[str, str], name: str):
    code = f"import sys; sys.platform = 'darwin'; import zlayer_native; zlayer_native.{name}"
    ended = subprocess.run([sys.executable, "-c", code], env=laptop, capture_output=True, text=True)
    assert f"ImportError: `zlayer_native.{name}` needs Linux" in ended.stderr


def test_the_launcher_can_be_imported_without_posix(laptop: dict[str, str]):
    """The type check for Windows leaves out most of the launcher, which runs only on Linux."""
    subprocess.run([sys.executable, "-c", LAUNCHER_IMPORTS], env=laptop, check=True)


@pytest.mark.cluster
def test_the_everyday_commands_work(laptop: dict[str, str], tmp_path: Path):
    for name in ("work", "cluster"):
        (tmp_path / name).mkdir()
    with cluster(tmp_path / "cluster") as running:
        ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
        running.start_worker("w1", running.token(), ports)
        running.wait_placeable("w1", within=PATIENCE)
        laptop["ZLAYER_ADDR"] = f"http://{running.http}"
        laptop["ZLAYER_TOKEN_FILE"] = str(running.data / "admin.token")
        program = [sys.executable, Path(__file__).with_name("everyday.py")]
        subprocess.run(program, env=laptop, cwd=tmp_path / "work", check=True)
    check_as_the_core(tmp_path / "work" / "backup.zlb")


def outcome(read, path: Path) -> object:
    try:
        return read(path)
    except CoreError as error:
        return str(error)


def check_as_the_core(path: Path) -> None:
    """Both readers of a backup say the same of it, also when it is damaged."""
    assert backup_frame.read_header(path) == backup.read_header(path)
    whole = path.read_bytes()
    flipped = whole[:40] + bytes([whole[40] ^ 1]) + whole[41:]
    for damaged in (b"", b"text", whole[:-1], whole + b"\0", flipped):
        path.write_bytes(damaged)
        assert outcome(backup_frame.read_header, path) == outcome(backup.read_header, path)


def test_the_table_of_signals_is_that_of_linux():
    assert {name: int(one) for name, one in signal.Signals.__members__.items()} == signals.OF_LINUX
    assert all(signals.name_of(one) == one.name for one in signal.Signals)


def test_the_version_is_that_of_the_core():
    assert _native.version() == VERSION

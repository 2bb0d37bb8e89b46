"""The wheel for Windows, in Windows' Python under Wine, with a Linux cluster on loopback."""

import contextlib
import os
import pty
import re
import select
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.boundary.client_imports import IMPORTS
from tests.examples.blocks import blocks
from tests.examples.shell import Shell
from tests.harness import Cluster, cluster, eventually
from tests.installations import ROOT
from tests.patience import LONG_PATIENCE, PATIENCE
from tests.ports import free_ports_for_replicas

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

WINE = ROOT / "target" / "wine" / "wine"
ZLAYERD = [WINE, "python", "-m", "zlayer_native.cli"]
#: The packages that `make test-windows-setup` has installed for Windows.
PACKAGES = ROOT / "target" / "wine" / "packages"


def wine(*words: object, code: int = 0, **options) -> str:
    """Python under Wine does not start with every kind of file as a stream, but does with pipes."""
    command = [WINE, *map(str, words)]
    done = subprocess.run(command, input=b"", capture_output=True, check=False, **options)
    printed = (done.stdout + done.stderr).decode(errors="replace")
    assert done.returncode == code, printed
    return printed


def is_private(path: Path) -> bool:
    """Wine gives the rights of a file's owner to its group too. An ordinary file gets 0644."""
    return path.stat().st_mode & 0o707 == 0o700


@pytest.fixture(scope="module", autouse=True)
def windows() -> Iterator[None]:
    """Keeps Wine's own processes, which would otherwise start again for each command."""
    assert PACKAGES.exists(), "`make test-windows-setup` installs Wine, Python and the wheel"
    with contextlib.suppress(subprocess.CalledProcessError):
        subprocess.run([WINE.with_name("wineserver"), "--persistent"], check=True)
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    subprocess.run([WINE, "cmd", "/c", "exit"], stdin=subprocess.DEVNULL, **quiet, check=True)
    yield
    subprocess.run([WINE.with_name("wineserver"), "--kill"], check=False)


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("cluster")) as found:
        ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
        found.start_worker("w1", found.token(), ports)
        found.wait_placeable("w1", within=PATIENCE)
        yield found


@pytest.fixture
def laptop(running: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("ZLAYER_ADDR", f"http://{running.http}")
    monkeypatch.setenv("ZLAYER_TOKEN_FILE", f"Z:{running.data / 'admin.token'}")
    monkeypatch.setenv("XDG_CONFIG_HOME", f"Z:{tmp_path / 'config'}")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_the_installed_wheel_is_the_one_for_windows():
    assert "Windows" in wine(*ZLAYERD[1:], "version")
    assert not [*PACKAGES.glob("grpc*"), *PACKAGES.glob("zlayer_native/_native*.so")]
    wine("python", "-c", f"exec({IMPORTS!r})")


def test_pip_installs_a_checkout_without_rust(tmp_path: Path):
    options = ["--no-index", "--no-deps", "--no-compile", "--target", f"Z:{tmp_path}"]
    wine("python", "-m", "pip", "install", *options, f"Z:{ROOT}")
    (wheel,) = tmp_path.glob("zlayer_native-*/WHEEL")
    assert "Tag: py3-none-win_amd64" in wheel.read_text()
    assert (tmp_path / "zlayer_native" / "cli" / "run.py").exists()


def test_the_research_tutorial_works(tmp_path: Path):
    """Only the lines that start daemons run on Linux."""
    page = blocks((ROOT / "docs/tutorials/research.md").read_text())
    with Shell(tmp_path, XDG_CONFIG_HOME=f"Z:{tmp_path / 'config'}") as shell:
        (tmp_path / "bin" / "zlayerd").write_text(
            "#!/bin/bash\n"
            f'case $1 in server | worker) exec {sys.executable} -m zlayer_native.cli "$@" ;; esac\n'
            f'set -o pipefail; {shlex.join(map(str, ZLAYERD))} "$@" 2>&1 | cat\n'
        )
        for command in (one for block in page for one in block.commands):
            shell.run(command)
        assert is_private(shell.folder / "ada.token")


def test_the_everyday_commands_work(laptop: Path):
    assert "all work" in wine("python", f"Z:{ROOT}/tests/boundary/everyday.py")
    assert is_private(laptop / "config/zlayerd/contexts.json")


def test_the_tests_of_local_file_handling_pass(tmp_path: Path):
    """But for those of git: the workflow runs them on Windows itself."""
    shutil.copy(ROOT / "tests" / "boundary" / "test_other_systems.py", tmp_path)
    wine("python", "-m", "pytest", "-q", "-k", "not a_checkout", cwd=tmp_path)


def test_a_file_whose_name_is_invalid_on_windows_can_be_copied_under_another_name(laptop: Path):
    wine(*ZLAYERD[1:], "run", "--name", "odd", "--", "sh", "-c", "echo a >12:00; echo b >plain")
    assert "left out 12:00" in wine(*ZLAYERD[1:], "cp", "odd.0:.", ".\\all", code=3)
    assert "another name" in wine(*ZLAYERD[1:], "cp", "odd.0:12:00", ".", code=1)
    wine(*ZLAYERD[1:], "cp", "odd.0:12:00", "noon")
    assert [(laptop / name).read_text() for name in ("all/plain", "noon")] == ["b\n", "a\n"]


@contextlib.contextmanager
def in_console(*words: str) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    ours, theirs = pty.openpty()
    command = ["setsid", "--ctty", *ZLAYERD, *words]
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs) as process:
        try:
            yield process, ours
        finally:
            process.send_signal(signal.SIGKILL)
            os.close(ours)
            os.close(theirs)


def await_text(terminal: int, wanted: str) -> None:
    seen = bytearray()

    def has_come() -> bool:
        while select.select([terminal], [], [], 0)[0]:
            seen.extend(os.read(terminal, 4096))
        return wanted.encode() in re.sub(rb"\x1b\[[?0-9;]*[a-zA-Z]", b"", seen)

    eventually(has_come, within=LONG_PATIENCE, what=lambda: f"{wanted} in {bytes(seen)!r}")


def test_ctrl_c_cancels_a_run(laptop: Path, running: Cluster):
    words = ["run", "--name", "long", "--", "sh", "-c", "echo begun; exec sleep 1h"]
    with in_console(*words) as (process, terminal):
        await_text(terminal, "begun")
        os.write(terminal, b"\x03")
        assert process.wait(PATIENCE) == 130
    assert running.get("/api/v1/jobs/long")["run"]["state"] == "cancelled"


def test_an_interactive_shell_works_in_a_windows_console(laptop: Path):
    """Without Ctrl-C as a key: Wine makes it a signal, whatever the console's mode is."""
    with in_console("run", "-it", "-e", "PS1=ready>", "--", "sh") as (process, terminal):
        await_text(terminal, "ready>")
        os.write(terminal, "echo é$((6*7))\r".encode())
        await_text(terminal, "é42")
        os.write(terminal, b"exit 7\r")
        assert process.wait(PATIENCE) == 7


#: Dask waits for equal readings of the clock, as on Windows. On some kernels Wine gives none.
DASK = """
import os, sys, time
time.time = lambda now=time.time: round(now(), 2)
from zlayer_native.dask import ZlayerCluster
cluster = ZlayerCluster(requirements=None, python=sys.argv[1])
cluster.scale(1)
print(cluster.get_client().submit(lambda: __import__("sys").platform).result(), flush=True)
os._exit(0)
"""


def test_dask_computes_on_linux_and_ends_with_its_caller(laptop: Path, running: Cluster):
    (laptop / "compute.py").write_text(DASK)
    assert "linux" in wine("python", "compute.py", sys.executable)

    def is_removed() -> bool:
        names = [one["name"] for one in running.get("/api/v1/secrets")["items"]]
        return not any(name.startswith("zlayer-dask-") for name in names)

    eventually(is_removed, within=LONG_PATIENCE, what="the key of the Dask cluster is removed")

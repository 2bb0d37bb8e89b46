"""The lock of an identity folder."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from zlayer_native.enrollment.instance_lock import InstanceLock
from zlayer_native.errors import IdentityError

_HOLD = (
    "import sys; from pathlib import Path\n"
    "from zlayer_native.enrollment.instance_lock import InstanceLock\n"
    "lock = InstanceLock(Path(sys.argv[1]))\n"
    "Path(sys.argv[1], 'lock').read_bytes()  # As a backup does. This must not unlock it.\n"
    "print('held', flush=True); sys.stdin.read()"
)


@pytest.fixture
def holder(tmp_path: Path) -> Iterator[subprocess.Popen[str]]:
    """Another process that holds the lock."""
    with subprocess.Popen(
        [sys.executable, "-c", _HOLD, str(tmp_path / "i")],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "held\n"
        yield process
        process.kill()


def test_another_process_is_named(holder: subprocess.Popen[str], tmp_path: Path):
    with pytest.raises(IdentityError, match=f"process {holder.pid} has this identity"):
        InstanceLock(tmp_path / "i")


def test_a_process_that_is_killed_has_it_no_more(holder: subprocess.Popen[str], tmp_path: Path):
    holder.kill()
    holder.wait()
    InstanceLock(tmp_path / "i").release()


def test_a_second_worker_of_this_process_is_refused_until_the_first_lets_go(tmp_path: Path):
    first = InstanceLock(tmp_path / "i")
    with pytest.raises(IdentityError, match="another Worker of this process"):
        InstanceLock(tmp_path / "x" / ".." / "i")
    first.release()
    first.release()
    InstanceLock(tmp_path / "i").release()


_FORK = """
import os, sys
from pathlib import Path
from zlayer_native.errors import IdentityError
from zlayer_native.enrollment.instance_lock import InstanceLock
lock = InstanceLock(Path(sys.argv[1]))
read, write = os.pipe()
if os.fork() == 0:
    lock.release()  # Does nothing here.
    try:
        InstanceLock(Path(sys.argv[1]))
    except IdentityError as error:
        print(error, flush=True)
    os.write(write, b"tried")
    sys.stdin.read()
    os._exit(0)
os.read(read, 5)
"""


def test_a_forked_child_neither_has_it_nor_keeps_it(tmp_path: Path):
    with subprocess.Popen(
        [sys.executable, "-c", _FORK, str(tmp_path / "i")],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as parent:
        assert parent.stdout is not None
        assert f"process {parent.pid} has this identity" in parent.stdout.readline()
        assert parent.wait() == 0
        # The child is still there.
        InstanceLock(tmp_path / "i").release()


def test_the_folder_is_made_private(tmp_path: Path):
    lock = InstanceLock(tmp_path / "a" / "i")
    assert (tmp_path / "a" / "i").stat().st_mode & 0o777 == 0o700
    assert (tmp_path / "a" / "i" / "lock").stat().st_mode & 0o777 == 0o600
    lock.release()


def test_a_lock_that_is_a_link_is_refused(tmp_path: Path):
    (tmp_path / "i").mkdir(mode=0o700)
    (tmp_path / "i" / "lock").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(IdentityError, match="lock is a symbolic link"):
        InstanceLock(tmp_path / "i")
    assert not (tmp_path / "elsewhere").exists()

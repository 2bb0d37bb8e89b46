"""The system calls that the core makes, because some builds of Python lack them."""

import errno
import os
import subprocess
import sys

import pytest

from zlayer_native._bridge import syscalls

FUNCTIONS = ("getxattr", "listxattr", "setxattr")


def test_a_file_in_memory_is_not_inherited():
    with os.fdopen(syscalls.memfd_create("key"), "wb", buffering=0) as file:
        file.write(b"secret")
        assert os.pread(file.fileno(), 10, 0) == b"secret"
        assert not os.get_inheritable(file.fileno())


def test_invalid_numbers_raise_errors():
    with pytest.raises(ProcessLookupError):
        syscalls.pidfd_open(2**31 - 1)
    with pytest.raises(OSError, match=r"Invalid argument$"):
        syscalls.pidfd_open(-1)
    with pytest.raises(OSError, match="Bad file descriptor"):
        syscalls.listxattr(-1)


def test_a_path_a_link_and_a_descriptor_have_the_same_attributes(tmp_path):
    path, link = tmp_path / "für\udcff", tmp_path / "link"
    link.symlink_to(path)
    wanted = {"user.empty": b"", "user.für\udcff": bytes(range(256))}
    with path.open("w") as file:
        before = syscalls.listxattr(path)
        assert "" not in before
        for target, (name, value) in zip((path, file.fileno()), wanted.items(), strict=True):
            syscalls.setxattr(target, name, b"replaced")
            syscalls.setxattr(target, name, value)
        for target in (path, link, file.fileno()):
            names = set(syscalls.listxattr(target)) - set(before)
            assert {name: syscalls.getxattr(target, name) for name in names} == wanted


def test_errors_are_those_of_the_standard_library(tmp_path):
    with pytest.raises(FileNotFoundError, match="gone"):
        syscalls.listxattr(tmp_path / "gone")
    with pytest.raises(OSError) as too_long:
        syscalls.setxattr(tmp_path, "user.a", bytes(65_537))
    with pytest.raises(ValueError, match="null byte"):  # An archive can have such a name.
        syscalls.setxattr(tmp_path, "user.a\0b", b"")
    with pytest.raises(OSError) as absent:
        syscalls.getxattr(tmp_path, "user.a")
    assert (too_long.value.errno, absent.value.errno) == (errno.E2BIG, errno.ENODATA)


def test_a_volume_is_made_and_its_loss_is_noticed_without_them(tmp_path):
    program = f"""
import os, pathlib, shutil, sys
for name in {FUNCTIONS}:
    vars(os).pop(name, None)
from zlayer_native.replicas.storage.volumes import prepare_volumes

replica = dict(service="db", slot=0, spec=dict(volumes=dict(data=dict())))
for _ in range(2):
    folder = prepare_volumes(replica, pathlib.Path(sys.argv[1]), None)["VOLUME_DATA"]
    print("started")
    os.rmdir(folder)
    os.mkdir(folder)
"""
    done = subprocess.run([sys.executable, "-c", program, tmp_path], capture_output=True, text=True)
    assert done.stdout == "started\n", done.stderr
    assert "has lost its folder" in done.stderr

"""Extended attributes on a Python that lacks `os.setxattr`, as CPython 3.11 on musl does."""

import errno
import os
import runpy
import subprocess
import sys
from types import SimpleNamespace

import pytest

from zlayer_native.system.files import xattrs as module

FUNCTIONS = ("getxattr", "listxattr", "setxattr")


@pytest.fixture(params=["this Python", "one without them"])
def xattrs(request):
    with pytest.MonkeyPatch.context() as patch:
        for name in FUNCTIONS if request.param == "one without them" else ():
            patch.delattr(os, name, raising=False)
        return SimpleNamespace(**runpy.run_path(module.__file__))


def test_a_path_a_link_and_a_descriptor_have_the_same_attributes(xattrs, tmp_path):
    path, link = tmp_path / "für\udcff", tmp_path / "link"
    link.symlink_to(path)
    wanted = {"user.empty": b"", "user.für\udcff": bytes(range(256))}
    with path.open("w") as file:
        before = xattrs.listxattr(path)
        assert "" not in before
        for target, (name, value) in zip((path, file.fileno()), wanted.items(), strict=True):
            xattrs.setxattr(target, name, b"replaced")
            xattrs.setxattr(target, name, value)
        for target in (path, link, file.fileno()):
            names = set(xattrs.listxattr(target)) - set(before)
            assert {name: xattrs.getxattr(target, name) for name in names} == wanted


def test_errors_are_those_of_the_standard_library(xattrs, tmp_path):
    with pytest.raises(FileNotFoundError, match="gone"):
        xattrs.listxattr(tmp_path / "gone")
    with pytest.raises(OSError) as too_long:
        xattrs.setxattr(tmp_path, "user.a", bytes(65_537))
    with pytest.raises(ValueError, match="null byte"):  # An archive can have such a name.
        xattrs.setxattr(tmp_path, "user.a\0b", b"")
    with pytest.raises(OSError) as absent:
        xattrs.getxattr(tmp_path, "user.a")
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

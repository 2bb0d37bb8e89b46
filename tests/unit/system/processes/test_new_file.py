"""A download becomes a file whole, private and new, also in a folder that others can write to."""

import errno
import os
from pathlib import Path
from typing import Any

import pytest

from zlayer_native.errors import ConfigError
from zlayer_native.system.files.new_file import NewFile


@pytest.fixture(params=["links", "no links"])
def folder(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    if request.param == "no links":

        def refuse(*_: Any) -> None:
            raise OSError(errno.EPERM, "no links here")

        monkeypatch.setattr(os, "link", refuse)
    return tmp_path


def test_the_file_is_private_and_alone(folder: Path) -> None:
    with NewFile(folder / "b") as new:
        new.write(b"all ")
        assert [path.stat().st_mode & 0o777 for path in folder.iterdir()] == [0o600]
        new.write(b"of it")
    assert new.size == 9
    assert [path.name for path in folder.iterdir()] == ["b"]
    assert (folder / "b").read_bytes() == b"all of it"
    assert (folder / "b").stat().st_mode & 0o777 == 0o600


def test_a_file_that_is_there_is_not_replaced(folder: Path) -> None:
    (folder / "b").write_bytes(b"old")
    with pytest.raises(ConfigError, match="File exists"), NewFile(folder / "b") as new:
        new.write(b"new")
    assert [path.name for path in folder.iterdir()] == ["b"]
    assert (folder / "b").read_bytes() == b"old"


def test_an_interrupted_write_leaves_no_file(folder: Path) -> None:
    def break_off() -> None:
        with NewFile(folder / "b") as new:
            new.write(b"half")
            raise RuntimeError

    with pytest.raises(RuntimeError):
        break_off()
    assert list(folder.iterdir()) == []


def test_a_planted_file_is_not_reused(folder: Path) -> None:
    prepared = folder / ".b.part"
    prepared.touch(mode=0o666)
    inode = prepared.stat().st_ino
    with NewFile(folder / "b") as new:
        new.write(b"secret")
    assert (folder / "b").stat().st_ino != inode
    assert prepared.read_bytes() == b""


def test_names_of_parts_can_not_be_foreseen(folder: Path) -> None:
    assert NewFile(folder / "b")._part != NewFile(folder / "b")._part

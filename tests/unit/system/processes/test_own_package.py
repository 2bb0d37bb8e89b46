import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from zlayer_native.system.processes.own_package import KeptPackage

FILES = ("__init__.py", "parts/late.py", "core.so")


def install(folder: Path, content: str) -> None:
    """Moves the old files away first, as pip does."""
    if folder.exists():
        folder.rename(folder.with_name("former"))
    for name in FILES:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(content)
    shutil.rmtree(folder.with_name("former"), ignore_errors=True)


@pytest.fixture
def installed(tmp_path: Path) -> Path:
    install(tmp_path / "shop", "old")
    return tmp_path / "shop"


@pytest.fixture
def kept(installed: Path, tmp_path: Path) -> Iterator[KeptPackage]:
    with contextlib.closing(KeptPackage(installed, tmp_path / "data" / "copy")) as package:
        yield package


def test_nothing_is_copied_while_the_installation_stays(kept: KeptPackage, installed: Path):
    assert not kept.is_replaced()
    assert kept.current(installed / "core.so") == installed / "core.so"
    assert kept.find_spec("shop.parts.late", [str(installed / "parts")]) is None
    assert [*installed.parent.iterdir()] == [installed]


def test_a_replaced_package_is_found_as_it_was(kept: KeptPackage, installed: Path):
    install(installed, "new")
    assert kept.is_replaced()
    assert [kept.current(installed / name).read_text() for name in FILES] == ["old"] * 3
    spec = kept.find_spec("shop.parts.late", [str(installed / "parts")])
    assert Path(spec.origin).read_text() == "old"
    assert kept.find_spec("other.parts.late", [str(installed / "parts")]) is None


def test_a_package_that_pip_has_removed_is_still_found(kept: KeptPackage, installed: Path):
    shutil.rmtree(installed)
    assert kept.current(installed / "parts" / "late.py").read_text() == "old"


def test_a_copy_that_cannot_be_written_asks_for_a_restart(kept: KeptPackage, installed: Path):
    install(installed, "new")
    (obstacle := installed.with_name("data")).touch()
    with pytest.raises(OSError, match="restart this daemon: its package has been replaced"):
        kept.current(installed / "core.so")
    obstacle.unlink()
    assert kept.current(installed / "core.so").read_text() == "old"

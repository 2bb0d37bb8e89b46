"""What pip says where the package can't be built: a line, before anything is downloaded.

Other systems than Linux get the client.
"""

import itertools
import platform
import sys
import sysconfig
from pathlib import Path
from types import ModuleType
from zipfile import ZipFile

import pytest
from packaging.metadata import parse_email
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.installations import ROOT


@pytest.fixture
def backend(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "tools")
    import build_backend

    return build_backend


@pytest.fixture
def cargo(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """A `cargo` that is the only program on PATH, but for a C compiler."""
    for name in ("cargo", "cc"):
        (tmp_path / name).touch(mode=0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("CC", raising=False)
    return tmp_path / "cargo"


def says(cargo: Path, version: str) -> None:
    cargo.write_text(f"#!/bin/sh\necho 'cargo {version} (0123abcd 2026-01-01)'\n")


def test_a_supported_machine_passes_the_build_checks(backend: ModuleType, cargo: Path):
    says(cargo, "1.100.2")
    assert backend.get_requires_for_build_wheel() == []


def test_a_machine_without_rust(backend: ModuleType, cargo: Path):
    cargo.unlink()
    with pytest.raises(SystemExit, match=r"can't be built here: there is no cargo; install Rust"):
        backend.get_requires_for_build_wheel()


def test_an_old_rust(backend: ModuleType, cargo: Path):
    says(cargo, "1.9.0")
    assert "cargo 1.9.0" in backend.obstacle()
    assert "is too old" in backend.obstacle()


def test_a_cargo_that_fails(backend: ModuleType, cargo: Path):
    cargo.write_text("#!/bin/sh\necho 'no toolchain is chosen' >&2\nexit 1\n")
    assert backend.obstacle() == "`cargo --version` fails: no toolchain is chosen"


def test_a_machine_without_a_c_compiler(backend: ModuleType, cargo: Path):
    says(cargo, "1.100.2")
    cargo.with_name("cc").unlink()
    assert "no C compiler" in backend.obstacle()


def test_a_free_threaded_python(backend: ModuleType, cargo: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(sysconfig, "get_config_var", {"Py_GIL_DISABLED": 1}.get)
    assert "free-threaded" in backend.obstacle()


def test_another_system_gets_the_client_without_rust(
    backend: ModuleType, cargo: Path, monkeypatch: pytest.MonkeyPatch
):
    cargo.unlink()
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(platform, "machine", lambda: "arm64")
    assert backend.get_requires_for_build_wheel() == []
    wheel = cargo.with_name(backend.build_wheel(str(cargo.parent)))
    assert wheel.name.endswith("-py3-none-macosx_11_0_arm64.whl")
    with ZipFile(wheel) as archive:
        names = archive.namelist()
    assert {"zlayer_native/cli/run.py", "zlayer_native/py.typed"} <= {*names}
    assert not [name for name in names if name.endswith((".so", ".pyc", "zlayer-guard"))]


def test_the_client_has_the_metadata_of_the_wheels_for_linux(
    backend: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """Lock files take the requirements of all platforms from one wheel."""
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=":")  # For maturin.
    monkeypatch.chdir(ROOT)
    folder = tmp_path / backend.prepare_metadata_for_build_wheel(str(tmp_path))
    theirs, _ = parse_email((folder / "METADATA").read_bytes())
    ours, _ = parse_email(backend.client_wheel.metadata(ROOT))
    for fields in (ours, theirs):
        fields["requires_dist"] = [*map(_meaning, fields["requires_dist"])]
        fields["description"] = fields["description"].strip()
        fields["provides_extra"].sort()
    assert {**ours, "requires_dist": {*ours["requires_dist"]}} == {
        **theirs,
        "requires_dist": {*theirs["requires_dist"]},
    }


def _meaning(line: str) -> tuple[object, ...]:
    """maturin spells names and markers in its own way."""
    one = Requirement(line)
    cases = itertools.product(("linux", "win32"), ("3.15", "3.16"), ("", "bench", "dask", "gpu"))
    keys = ("sys_platform", "python_version", "python_full_version", "extra")
    places = (dict(zip(keys, (a, b, f"{b}.0", c), strict=True)) for a, b, c in cases)
    applies = [not one.marker or one.marker.evaluate(place) for place in places]
    return canonicalize_name(one.name), frozenset(one.extras), one.specifier, *applies

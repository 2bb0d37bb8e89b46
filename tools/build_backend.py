"""The build backend (PEP 517): builds the guard into the package, then maturin makes the wheel.

maturin puts one Rust library into a wheel, and the guard is a program of its own:
docs/decisions/0017-the-guard-is-a-program-in-the-wheel.md.

A machine that can't build the package is told so in a line, before anything is downloaded for it.
Other systems than Linux get the client alone, which needs neither Rust nor maturin.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from argparse import ArgumentParser
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import client_wheel
from crate_licenses import crate_licenses
from sdist import write_sdist
from source_commit import write_commit

# These hooks are optional: without them, pip reads the metadata from the wheel.
if sys.platform == "linux":
    import maturin
    from maturin import get_requires_for_build_sdist as get_requires_for_build_sdist
    from maturin import prepare_metadata_for_build_editable as prepare_metadata_for_build_editable
    from maturin import prepare_metadata_for_build_wheel as prepare_metadata_for_build_wheel

_ROOT = Path(__file__).resolve().parent.parent
#: Where the package looks for it; git leaves it out, pyproject.toml puts it into the wheel.
_TARGET = _ROOT / "python" / "zlayer_native" / "_bin" / "zlayer-guard"


def get_requires_for_build_wheel(config_settings: dict[str, Any] | None = None) -> list[str]:
    """Check that a wheel can be built here; it needs no packages."""
    if reason := obstacle():
        raise SystemExit(f"zlayer-native can't be built here: {reason}")
    return []


get_requires_for_build_editable = get_requires_for_build_wheel


def obstacle() -> str:
    """Return what keeps the package from being built for this Python; empty if nothing does."""
    if sys.platform != "linux":
        return ""
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        return (
            "this is a free-threaded Python, which grpcio has no packages for;"
            " take the ordinary one of the same version"
        )
    wanted = _workspace()["package"]["rust-version"]
    if shutil.which("cargo") is None:
        return f"there is no cargo; install Rust {wanted} or newer from https://rustup.rs"
    said = subprocess.run(["cargo", "--version"], capture_output=True, text=True, check=False)
    found = re.match(r"cargo (\d+)\.(\d+)", said.stdout)
    if found is None:
        return f"`cargo --version` fails: {(said.stderr.strip() or 'it says nothing')}"
    if tuple(map(int, found.groups())) < tuple(map(int, wanted.split("."))):
        return f"{said.stdout.strip()} is too old; install Rust {wanted} or newer"
    if shutil.which(os.environ.get("CC", "cc").split()[0]) is None:
        return "there is no C compiler; install gcc or clang, or name one in CC"
    return ""


def _workspace() -> dict[str, Any]:
    workspace: dict[str, Any] = tomllib.loads((_ROOT / "Cargo.toml").read_text())["workspace"]
    return workspace


def build_sdist(sdist_directory: str, config_settings: dict[str, Any] | None = None) -> str:
    """Build the source distribution; git is not needed."""
    if sys.platform != "linux":
        stem, metadata = client_wheel.stem(_ROOT), client_wheel.metadata(_ROOT)
        return write_sdist(_ROOT, Path(sdist_directory), stem, metadata).name
    with tempfile.TemporaryDirectory() as folder:
        name = prepare_metadata_for_build_wheel(folder, config_settings)
        metadata = Path(folder, name, "METADATA").read_bytes()
    return write_sdist(_ROOT, Path(sdist_directory), name.removesuffix(".dist-info"), metadata).name


def build_wheel(
    wheel_directory: str,
    config_settings: dict[str, Any] | None = None,
    metadata_directory: str | None = None,
) -> str:
    """Build the guard and a wheel."""
    if sys.platform != "linux":
        return client_wheel.write_wheel(_ROOT, Path(wheel_directory), client_wheel.own_tag()).name
    build_guard(_profile(config_settings))
    write_licenses()
    name: str = maturin.build_wheel(wheel_directory, config_settings, metadata_directory)
    return name


def build_editable(
    wheel_directory: str,
    config_settings: dict[str, Any] | None = None,
    metadata_directory: str | None = None,
) -> str:
    """Build the guard and an editable installation."""
    if sys.platform != "linux":
        tag = client_wheel.own_tag()
        return client_wheel.write_wheel(_ROOT, Path(wheel_directory), tag, is_editable=True).name
    build_guard(_profile(config_settings))
    name: str = maturin.build_editable(wheel_directory, config_settings, metadata_directory)
    return name


def _profile(config_settings: dict[str, Any] | None) -> str:
    """Return the cargo profile that maturin builds the core with."""
    parser = ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--profile", default="source")
    asked, _ = parser.parse_known_args(maturin.get_maturin_pep517_args(config_settings))
    return str(asked.profile)


def build_guard(profile: str, cargo: Sequence[str] = ("cargo", "build")) -> Path:
    """Build the guard and copy it into the package, with a note of the commit.

    Args:
        profile: profile of cargo.
        cargo: command that builds, with options such as another target.
    """
    # With zlayer-py selected too, the dependencies that both have are compiled only once.
    selected = ["-p", "zlayer-guard", "-p", "zlayer-py", "--bin", "zlayer-guard"]
    arguments = [*cargo, "--locked", *selected, "--profile", profile]
    built = subprocess.run(
        [*arguments, "--message-format", "json-render-diagnostics"],
        cwd=_ROOT,
        check=True,
        stdout=subprocess.PIPE,
    )
    messages = [json.loads(line) for line in built.stdout.splitlines()]
    program = next(message["executable"] for message in messages if message.get("executable"))
    _TARGET.parent.mkdir(exist_ok=True)
    # A new file: the old one may be running.
    fresh = _TARGET.with_suffix(".new")
    shutil.copy2(program, fresh)
    fresh.replace(_TARGET)
    write_commit()
    return _TARGET


def write_licenses() -> None:
    """Write the licences of the linked crates into the package, for a wheel."""
    _TARGET.with_name("crate-licenses.txt").write_text(crate_licenses())


if __name__ == "__main__":  # What maturin alone leaves out: [PROFILE [COMMAND OF CARGO...]]
    build_guard(*sys.argv[1:2] or ["dev"], cargo=sys.argv[2:] or ["cargo", "build"])
    write_licenses()

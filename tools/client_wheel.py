"""Writes the wheel for macOS and Windows: the Python sources, without the extension and the guard.

It needs only the standard library, since maturin does not run without Rust. A test compares its
metadata with maturin's.
"""

from __future__ import annotations

import base64
import hashlib
import platform
import re
import sys
import sysconfig
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

from sdist import sources
from source_commit import source_commit

#: The tag of each wheel that is published. With `any`, a Linux machine that has no wheel of its own
#: would get the client alone, instead of building from the source.
TAGS = {
    "macos-arm64": "macosx_11_0_arm64",
    "macos-x86_64": "macosx_10_9_x86_64",
    "windows-amd64": "win_amd64",
    "windows-arm64": "win_arm64",
}
#: Time of all files, so that equal sources give equal bytes.
_TIME = (2023, 11, 14, 0, 0, 0)


def own_tag() -> str:
    """Return the platform tag of this Python."""
    if sys.platform == "darwin":
        return TAGS[f"macos-{platform.machine()}"]
    return re.sub(r"[-.]", "_", sysconfig.get_platform()).lower()


def stem(root: Path) -> str:
    """Return the package's name and version, as file names have them."""
    return f"{_project(root)['name'].replace('-', '_')}-{_version(root)}"


def metadata(root: Path) -> bytes:
    """Return the file METADATA."""
    head = "".join(f"{name}: {value}\n" for name, value in _fields(root))
    return f"{head}\n{(root / _project(root)['readme']).read_text('utf-8')}".encode()


def write_wheel(root: Path, folder: Path, tag: str, *, is_editable: bool = False) -> Path:
    """Write the wheel of the sources in `root` into `folder`."""
    if is_editable:
        files = {"zlayer_native.pth": f"{root / 'python'}\n".encode()}
    else:
        names = (name for name in sources(root) if name.startswith("python/"))
        files = {name.removeprefix("python/"): (root / name).read_bytes() for name in names}
        files["zlayer_native/_bin/commit"] = source_commit(root).encode()
    info = f"{stem(root)}.dist-info"
    files |= {f"{info}/{name}": content for name, content in _dist_info(root, tag)}
    record = "".join(f"{name},{_hash(one)},{len(one)}\n" for name, one in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"{stem(root)}-py3-none-{tag}.whl"
    with ZipFile(path, "w") as archive:
        for name, content in files.items():
            member = ZipInfo(name, _TIME)
            member.create_system, member.external_attr = 3, 0o100644 << 16  # Unix, and its mode.
            archive.writestr(member, content, ZIP_DEFLATED)
    return path


def _project(root: Path) -> Any:
    return tomllib.loads((root / "pyproject.toml").read_text("utf-8"))["project"]


def _version(root: Path) -> Any:
    cargo = tomllib.loads((root / "Cargo.toml").read_text("utf-8"))
    return cargo["workspace"]["package"]["version"]


def _fields(root: Path) -> Iterator[tuple[str, str]]:
    project = _project(root)
    yield "Metadata-Version", "2.4"
    yield "Name", project["name"]
    yield "Version", _version(root)
    yield from (("Classifier", one) for one in project["classifiers"])
    yield from (("Requires-Dist", one) for one in project["dependencies"])
    for extra, requirements in project["optional-dependencies"].items():
        yield "Provides-Extra", extra
        for line in requirements:
            name, _, marker = line.partition(";")
            condition = f"({marker.strip()}) and " if marker else ""
            yield "Requires-Dist", f"{name}; {condition}extra == '{extra}'"
    yield from (("License-File", one) for one in project["license-files"])
    yield "Summary", project["description"]
    yield "Keywords", ",".join(project["keywords"])
    yield "Author", ", ".join(author["name"] for author in project["authors"])
    yield "License-Expression", project["license"]
    yield "Requires-Python", project["requires-python"]
    yield "Description-Content-Type", "text/markdown; charset=UTF-8; variant=GFM"


def _dist_info(root: Path, tag: str) -> Iterator[tuple[str, bytes]]:
    project = _project(root)
    yield "METADATA", metadata(root)
    wheel = "Wheel-Version: 1.0\nGenerator: zlayer-native\nRoot-Is-Purelib: true\n"
    yield "WHEEL", f"{wheel}Tag: py3-none-{tag}\n".encode()
    lines = []
    for group, points in {"console_scripts": project["scripts"], **project["entry-points"]}.items():
        lines += [f"[{group}]\n", *(f"{name}={target}\n" for name, target in points.items())]
    yield "entry_points.txt", "".join(lines).encode()
    for name in project["license-files"]:
        yield f"licenses/{name}", (root / name).read_bytes()


def _hash(content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest())
    return f"sha256={digest.decode().rstrip('=')}"


if __name__ == "__main__":  # Of this checkout as it is: PLATFORM FOLDER
    write_wheel(Path(__file__).resolve().parent.parent, Path(sys.argv[2]), TAGS[sys.argv[1]])

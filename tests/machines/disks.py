"""Wheels, and the disks of machines that have one installed. Both are kept in `target/machines`."""

import base64
import contextlib
import fcntl
import functools
import hashlib
import json
import os
import re
import shutil
import subprocess
import tempfile
import zipfile
from pathlib import Path

import pytest

from tests.builds import ROOT, TODAY, Build, last_release, release

FOLDER = ROOT / "target" / "machines"
#: The release of Debian behind each name that the tests use.
SYSTEMS = {"debian-12": "bookworm", "debian-13": "trixie"}
#: The environment that replaces the last release's, which is on Debian's Python.
NEW_ENVIRONMENT = "/opt/zlayer-py3.15"
#: Names a wheel to test instead of this checkout's build.
WHEEL_VARIABLE = "MACHINES_WHEEL"

_DESCRIBE = """
import importlib.metadata, json, zlayer_native as package
read = importlib.metadata.distribution("zlayer-native").read_text
files = {name: read(name) for name in ("METADATA", "WHEEL", "entry_points.txt")}
print(json.dumps([package.__path__[0], package.__version__, files]))
"""
_PROGRAMS = (".so", "zlayer-guard")


@functools.cache
def new_wheel() -> Path:
    """Returns the wheel under test."""
    given = os.environ.get(WHEEL_VARIABLE)
    return Path(given).absolute() if given else _pack(TODAY, FOLDER / "wheels" / "new")


@functools.cache
def old_wheel() -> Path:
    """Returns a wheel of the last release."""
    return _pack(release(last_release()), FOLDER / "wheels" / "old")


def _pack(build: Build, folder: Path) -> Path:
    """Makes a wheel of an installed build, without compiling; equal builds give equal bytes."""
    described = subprocess.check_output([*build.python, "-c", _DESCRIBE])
    package, version, about = json.loads(described)
    about["METADATA"] = re.sub("(?m)^Version: .*", f"Version: {version}", about["METADATA"])
    info = f"zlayer_native-{version}.dist-info"
    files = {f"{info}/{name}": text.encode() for name, text in about.items()}
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for path in sorted(Path(package).rglob("*")):
        name = f"zlayer_native/{path.relative_to(package)}"
        if path.name.endswith(_PROGRAMS):
            subprocess.run(["strip", "-o", folder / path.name, path], check=True)
            files[name] = (folder / path.name).read_bytes()
            (folder / path.name).unlink()
        elif path.is_file() and "__pycache__" not in path.parts:
            files[name] = path.read_bytes()
    record = [f"{name},sha256={_digest(one)},{len(one)}\n" for name, one in files.items()]
    files[f"{info}/RECORD"] = "".join([*record, f"{info}/RECORD,,\n"]).encode()
    minor = re.search(r"(?m)^Requires-Python: >=3\.(\d+)", about["METADATA"])[1]
    wheel = folder / f"zlayer_native-{version}-cp3{minor}-abi3-linux_x86_64.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if name.endswith(_PROGRAMS) else 0o100644) << 16
            archive.writestr(entry, content)
    return wheel


def _digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()


@functools.cache
def installed_tree(system: str, wheel: Path) -> Path:
    """Returns the files of a fresh machine, with the wheel installed as the manual says."""
    folder = FOLDER / SYSTEMS[system]
    if not (folder / "stamp").exists():
        pytest.fail(f"there is no {system}; `make test-machines-setup` builds it", pytrace=False)
    version = wheel.name.split("-")[1]
    kept = folder / f"{version}-{hashlib.sha256(wheel.read_bytes()).hexdigest()[:12]}"
    if (kept / "tree").exists():
        return _in_use(kept / "tree")
    for stale in folder.glob(f"{version}-*/"):
        with (stale / "lock").open("a") as lock, contextlib.suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(stale)
    with tempfile.TemporaryDirectory(dir=folder) as work:
        tree = Path(work, "tree")
        subprocess.run(["cp", "--archive", "--link", folder / "tree", tree], check=True)
        shutil.copy(wheel, tree / "srv")
        python = "/usr/local/bin/python3.15" if "-cp315-" in wheel.name else "python3"
        install = (
            f"{python} -m venv /opt/zlayer && /opt/zlayer/bin/pip install --quiet /srv/{wheel.name}"
            " && ln -s /opt/zlayer/bin/zlayerd /usr/local/bin/"
        )
        env = {"PATH": "/usr/sbin:/usr/bin", "LANG": "C.UTF-8"}
        subprocess.run(["chroot", tree, "sh", "-c", install], env=env, umask=0o022, check=True)
        kept.mkdir()
        return _in_use(tree.rename(kept / "tree"))


def _in_use(tree: Path) -> Path:
    """Keeps other runs from deleting a tree until this process ends."""
    fcntl.flock(os.open(tree.with_name("lock"), os.O_CREAT, 0o600), fcntl.LOCK_SH)
    return tree


def disk(system: str, wheel: Path) -> Path:
    """Returns a disk for QEMU with those files."""
    tree = installed_tree(system, wheel)
    image, made = tree.with_name("disk"), tree.with_name("unfinished")
    if not image.exists():
        made.unlink(missing_ok=True)
        options = ["-q", "-m", "0", "-E", "lazy_itable_init=0", "-d", tree]
        subprocess.run(["mkfs.ext4", *options, made, "8G"], stdout=subprocess.DEVNULL, check=True)
        made.rename(image)
    return image

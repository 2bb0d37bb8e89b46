"""Ids that distinguish this machine, and a folder on it, from their copies."""

from __future__ import annotations

import zlib
from pathlib import Path


def boot_id() -> str:
    """Return a text that changes at each boot; empty if a sandbox hides it."""
    return _read(Path("/proc/sys/kernel/random/boot_id"))


def machine_id() -> str:
    """Return a short hash of the machine id, which itself must not leave the machine."""
    return f"{zlib.crc32(_read(Path('/etc/machine-id')).encode()):08x}"


def folder_id(folder: Path) -> str:
    """Return a text that no copy of the folder has in this boot. Renaming the folder keeps it."""
    status = folder.stat()
    return f"{status.st_dev}:{status.st_ino}"


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""

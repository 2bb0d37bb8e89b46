"""Ids that distinguish this machine, and a folder on it, from their copies."""

import os
import zlib
from pathlib import Path

_PROCESS_ID = os.urandom(16).hex()


def boot_id() -> str:
    """Return a text that changes at each boot; empty if a sandbox hides it."""
    return _read(Path("/proc/sys/kernel/random/boot_id"))


def boot_key() -> str:
    """Return the text that marks stored data as valid only until the next boot.

    If the boot id is hidden, the text is random, so such data ends with this process.
    """
    return boot_id() or _PROCESS_ID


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

"""A disk that a test can fill."""

import os
from collections.abc import Sequence
from pathlib import Path


def on_small_disk(folder: Path, program: Sequence[str], mebibytes: int = 96) -> list[str]:
    """A program that has a file system of its own at this folder, and no cgroups."""
    options = f"size={mebibytes}m,mode=700"
    mount = f'mkdir -p -m 700 "$0" && mount -t tmpfs -o {options} none "$0" && exec "$@"'
    mount = f"mount -t tmpfs none /sys/fs/cgroup && {mount}"
    unshare = ["unshare", "--mount", *["--map-root-user"] * (os.geteuid() != 0)]
    return [*unshare, "sh", "-c", mount, str(folder), *program]

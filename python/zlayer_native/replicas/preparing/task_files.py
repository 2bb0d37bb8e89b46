"""Makes stored files ready for tasks. Runs in the helper.

Each step takes the downloaded file for each path below `target`, and returns the bytes written.
"""

import itertools
import os
import struct
from collections.abc import Mapping
from pathlib import Path

from zlayer_native.errors import Refused
from zlayer_native.model.workload.inputs import BYTES_MAX, INPUTS_MAX
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.trees import size_of
from zlayer_native.system.archives import unpacking as archives
from zlayer_native.system.files import presence


def lay_out(target: str, files: Mapping[str, str]) -> int:
    """Unpack the outputs of needed tasks. All tasks of a run on this node read this one copy."""
    for place, file in files.items():
        folder = Path(target, place).resolve()
        folder.mkdir(parents=True)
        try:
            with Path(file).open("rb") as archive:
                archives.unpack(archive, folder)
        except Refused as error:
            raise Failure(f"needs: the outputs of {place}: {error}", "version") from None
    for parent, _, names in os.walk(target):
        Path(parent).chmod(0o755)
        for path in (Path(parent, name) for name in names):
            if not presence.is_symlink(path):
                path.chmod(0o555 if path.stat().st_mode & 0o100 else 0o444)
    return size_of(Path(target))


def index(target: str, files: Mapping[str, str], count: int) -> int:
    """Write a job's inputs in the guard's format: a table of offsets, then the inputs' bytes."""
    ((place, file),) = files.items()
    with Path(file).open("rb") as stored:
        lines = stored.read(BYTES_MAX + INPUTS_MAX).removesuffix(b"\n").split(b"\n", INPUTS_MAX)
        if stored.read(1) or len(lines) > INPUTS_MAX:
            raise Failure("each: the stored file is too large", "version")
    if len(lines) != count:
        raise Failure(
            f"each: the stored file has {len(lines)} lines, but count is {count}", "version"
        )
    offsets = itertools.accumulate(map(len, lines), initial=4 * (count + 1))
    return Path(target, place).write_bytes(
        struct.pack(f"<{count + 1}I", *offsets) + b"".join(lines)
    )

"""The inputs of a job with `each`. The servers store them as a file with one line for each task."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from zlayer_native.services.text_files import read_text

if TYPE_CHECKING:
    from zlayer_native.services.packing import Packed

#: Chosen: a million paths. A line has to fit into a variable, and into a command.
INPUTS_MAX, BYTES_MAX, LINE_BYTES_MAX = 1_000_000, 64 << 20, 32 << 10


def read_inputs(path: Path) -> tuple[str, ...]:
    """Return the lines of a file that are not blank.

    Raises:
        ValueError: it can't be read, has no such line, or is above a limit.
    """
    lines = read_text(path, BYTES_MAX).split("\n")
    check_inputs(lines, str(path))
    return tuple(filter(str.strip, lines))


def check_inputs(lines: Sequence[str], name: str) -> None:
    """Raise `ValueError` unless these lines are within the limits."""
    count = size = 0
    for number, line in enumerate(lines, 1):
        if line.strip():
            count, size = count + 1, size + (length := len(line.encode()))
            if length > LINE_BYTES_MAX:
                raise ValueError(f"{name}:{number} is longer than {LINE_BYTES_MAX >> 10} KiB")
    if not count:
        raise ValueError(f"{name} is empty: write one line for each task")
    if count > INPUTS_MAX or size > BYTES_MAX:
        raise ValueError(f"{name} exceeds {INPUTS_MAX} lines or {BYTES_MAX >> 20} MiB: split it")


def pack_inputs(lines: Sequence[str]) -> tuple[dict[str, Any], Packed]:
    """Return the keys of a job with these inputs, and the file that the servers need for it."""
    from zlayer_native.services.packing import Packed

    content = "\n".join(lines).encode()
    sha256, size = hashlib.sha256(content).hexdigest(), len(content)
    packed = Packed(Path("the inputs"), (), size, "inputs", sha256, lambda: iter([content]), ())
    return {"each": {"sha256": sha256, "size": size}, "count": len(lines)}, packed

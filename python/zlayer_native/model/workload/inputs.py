"""The inputs of a job with `each`. The servers store them as a file with one line for each task."""

import contextlib
import hashlib
import itertools
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from zlayer_native.model.readers.text_files import read_pieces
lazy from zlayer_native.model.packing.packing import Packed

#: Enough for a million paths. A line has to fit into a variable, and into a command.
INPUTS_MAX, BYTES_MAX, LINE_BYTES_MAX = 1_000_000, 64 << 20, 32 << 10
_CHARACTER_BYTES_MAX = 4


def read_inputs(path: Path) -> tuple[str, ...]:
    """Return the non-blank lines of a file. Reading stops at the first error.

    Raises:
        ValueError: it can't be read, has no such line, or is above a limit.
    """
    inputs: list[str] = []
    rest = ""
    number = 1
    with contextlib.closing(read_pieces(path, BYTES_MAX)) as chunks:
        for chunk in itertools.chain(chunks, ["\n"]):
            lines = (rest + chunk).split("\n")
            _check_lengths(lines, str(path), number)
            rest = lines.pop()
            number += len(lines)
            inputs += filter(str.strip, lines)
            if len(inputs) > INPUTS_MAX:
                break
    _check_totals(inputs, str(path))
    return tuple(inputs)


def check_inputs(inputs: Sequence[str], name: str) -> None:
    """Raise `ValueError` unless these inputs are within the limits."""
    _check_lengths(inputs, name, 1)
    _check_totals(inputs, name)


def _check_lengths(lines: Sequence[str], name: str, first_number: int) -> None:
    if max(map(len, lines), default=0) * _CHARACTER_BYTES_MAX > LINE_BYTES_MAX:
        for number, line in enumerate(lines, first_number):
            if line.strip() and len(line.encode()) > LINE_BYTES_MAX:
                raise ValueError(f"{name}:{number} is longer than {LINE_BYTES_MAX >> 10} KiB")


def _check_totals(inputs: Sequence[str], name: str) -> None:
    if not inputs:
        raise ValueError(f"{name} is empty: write one line for each task")
    if len(inputs) > INPUTS_MAX or sum(map(len, map(str.encode, inputs))) > BYTES_MAX:
        raise ValueError(f"{name} exceeds {INPUTS_MAX} lines or {BYTES_MAX >> 20} MiB: split it")


def pack_inputs(lines: Sequence[str]) -> tuple[dict[str, Any], Packed]:
    """Return the keys of a job with these inputs, and the file that the servers need for it."""
    content = "\n".join(lines).encode()
    sha256, size = hashlib.sha256(content).hexdigest(), len(content)
    packed = Packed(Path("the inputs"), (), size, "inputs", sha256, lambda: iter([content]), ())
    return {"each": {"sha256": sha256, "size": size}, "count": len(lines)}, packed

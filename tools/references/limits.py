"""The numbers of `docs/reference/limits.md`, from the constants that enforce them.

A comment directly after a number names its constant: `64 KiB<!--VALUE_BYTES_MAX-->`. Where
constants of that name differ, the end of a file's path comes first: `<!--files.rs:ITEMS_MAX-->`.
"""

import math
import re
from collections import defaultdict
from pathlib import Path

_MARKED = re.compile(r"\d[\d,]*( [KMG]iB)?(<!--(?:([\w/.]+):)?(\w+)-->)")
#: A constant of Rust or Python whose value is a product of numbers, which may be shifted.
_CONSTANT = re.compile(
    r"(?:^|\bconst )([A-Z_]+)(?:: \w+)? = ([\d_]+(?: \* [\d_]+)*)(?: << (\d+))?(?:;|$|  #)",
    re.MULTILINE,
)
_UNITS = (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10))


def updated(page: str, root: Path) -> str:
    """Return the page with the values that the source below `root` has.

    Raises:
        SystemExit: a comment names no constant, or several that differ.
    """
    constants: dict[str, list[tuple[Path, int]]] = defaultdict(list)
    for path in (*root.glob("rust/*/src/**/*.rs"), *root.glob("python/**/*.py")):
        for name, factors, shift in _CONSTANT.findall(path.read_text()):
            value = math.prod(map(int, factors.split("*"))) << int(shift or 0)
            constants[name].append((path, value))

    def current(marked: re.Match[str]) -> str:
        unit, comment, file, name = marked.groups()
        found = {path: value for path, value in constants[name] if path.match(file or "*")}
        if len(values := set(found.values())) != 1:
            raise SystemExit(f"limits.md: {comment} must name one value, but names {found}")
        return (_size(values.pop()) if unit else f"{values.pop():,}") + comment

    return _MARKED.sub(current, page)


def _size(count: int) -> str:
    unit, size = next((each for each in _UNITS if count % each[1] == 0), _UNITS[-1])
    return f"{count / size:,g} {unit}"

"""Write the table of lazy exports, from the imports under `TYPE_CHECKING` in each `__init__.py`.

Usage: gen_exports.py [--check]
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

SOURCES = Path(__file__).parent.parent / "python"
TABLE = SOURCES / "zlayer_native/_export_table.py"
HEAD = '''"""Written by `make exports` from the packages' `__init__.py` files. Do not edit."""

#: For each package, its exported names and their targets as `module:name`.
EXPORTS = {'''


def _exports(source: str) -> Iterator[tuple[str, str]]:
    """Yield each name that a package imports only for type checkers, with its target."""
    for block in ast.parse(source).body:
        if isinstance(block, ast.If) and ast.unparse(block.test) == "TYPE_CHECKING":
            for statement in block.body:
                if isinstance(statement, ast.ImportFrom):
                    for alias in statement.names:
                        yield alias.asname or alias.name, f"{statement.module}:{alias.name}"


def _table() -> str:
    lines = [HEAD]
    for path in sorted(SOURCES.rglob("__init__.py")):
        source = path.read_text("utf-8")
        if "export_lazily(" in source:
            lines.append(f'    "{".".join(path.parent.relative_to(SOURCES).parts)}": {{')
            lines += [f'        "{name}": "{target}",' for name, target in sorted(_exports(source))]
            lines.append("    },")
    return "\n".join([*lines, "}\n"])


def main() -> int:
    """Write the table; with `--check`, fail if it differs."""
    if "--check" not in sys.argv:
        TABLE.write_text(_table())
    elif TABLE.read_text() != _table():
        print(f"{TABLE} is out of date: run `make exports`", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())

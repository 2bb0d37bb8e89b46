"""Copy the docstrings of the core's public classes from the built extension into its stub.

The Rust doc comments are the only source: `help()` shows them, and editors and the reference read
them from the stub. The stub's signatures are written by hand, and checked by mypy's stubtest.

Usage: gen_stub.py [--check]
"""

import ast
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

from gen_blocking import tidied

from zlayer_native import _native  # noqa: TID251

PATH = Path(__file__).parent.parent / "python/zlayer_native/_native.pyi"


def _documented(stub: ast.Module) -> Iterator[tuple[ast.ClassDef | ast.FunctionDef, str]]:
    """Yield each public class and member of the stub, with the extension's docstring."""
    for node in stub.body:
        if not isinstance(node, ast.ClassDef):
            continue
        cls = getattr(_native, node.name)
        if cls.__module__ != "zlayer_native":
            continue
        yield node, cls.__doc__
        for member in node.body:
            if isinstance(member, ast.FunctionDef) and not member.name.startswith("_"):
                yield member, getattr(cls, member.name).__doc__


def updated(source: str) -> str:
    """Return the stub with the extension's docstrings in place of its own."""
    lines = source.splitlines(keepends=True)
    # From the end, so that the line numbers of the remaining nodes stay valid.
    for node, docstring in reversed([*_documented(ast.parse(source))]):
        if not docstring:
            sys.exit(f"{node.name} has no doc comment in rust/zlayer-py")
        first = node.body[0]
        if not isinstance(first, ast.Expr):
            sys.exit(f"{PATH}:{node.lineno}: give {node.name} a placeholder docstring")
        literal = f'"""{docstring}\n"""' if "\n" in docstring else f'"""{docstring}"""'
        header = lines[first.lineno - 1][: first.col_offset].rstrip()
        indented = textwrap.indent(literal, " " * (node.col_offset + 4))
        lines[first.lineno - 1 : first.end_lineno] = [f"{header}\n{indented}\n".lstrip("\n")]
    return tidied("".join(lines), PATH)


def main() -> int:
    """Write the stub; with `--check`, fail if it differs."""
    source = PATH.read_text()
    text = updated(source)
    if "--check" not in sys.argv:
        PATH.write_text(text)
    elif text != source:
        print(f"{PATH} is out of date: run `make bridge`", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())

"""Python code of pages, which may use `await` outside of functions."""

import ast
import builtins
import inspect
import re
from pathlib import Path
from types import FunctionType
from typing import Any


def python_blocks(page: Path) -> list[str]:
    """Returns the Python code of a page, block by block."""
    return re.findall(r"^```python\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)


async def run_cell(source: str, names: dict[str, Any]) -> None:
    """Runs code with these global names, as a cell of a notebook is run."""
    code = compile(source, "cell", "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
    names.setdefault("__builtins__", builtins)  # As `exec` does; an extension needs it to import.
    found = FunctionType(code, names)()
    if inspect.isawaitable(found):
        await found

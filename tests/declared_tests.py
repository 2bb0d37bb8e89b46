"""The tests that a source file declares, for checks of documents that name tests."""

import ast
import re
from pathlib import Path

_RUST_COMMENT = re.compile(r"^\s*//.*\n|^\s*/\*(?s:.*?)\*/", re.MULTILINE)
_RUST_FUNCTION = re.compile(r"^((?:[ \t]*#\[.*\n)+)[ \t]*(?:async )?fn (\w+)\(", re.MULTILINE)
#: The macro that makes a test of each function it lists, over both transports.
_OVER_BOTH = re.compile(r"^over_both!\(([\w\s,]*)\)", re.MULTILINE)


def declared_tests(path: Path) -> list[str]:
    """Names of the functions that pytest or cargo runs as tests; not of helpers or in comments."""
    text = path.read_text(encoding="utf-8")
    if path.suffix == ".py":
        functions = (ast.FunctionDef, ast.AsyncFunctionDef)
        names = [node.name for node in ast.parse(text).body if isinstance(node, functions)]
        return [name for name in names if name.startswith("test_") and path.match("test_*.py")]
    code = _RUST_COMMENT.sub("", text)
    listed: list[str] = re.findall(r"\w+", " ".join(_OVER_BOTH.findall(code)))
    return listed + [
        name
        for attributes, name in _RUST_FUNCTION.findall(code)
        if re.search(r"#\[(tokio::)?test\b", attributes) and "#[ignore" not in attributes
    ]

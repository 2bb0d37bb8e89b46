"""Finds every command that the product can suggest, in its source."""

import ast
import itertools
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[3]
VERBS = ROOT / "rust/zlayer-core/src/advice/verbs.rs"
_ROW = re.compile(r'^    (\w+) => (\w+), (Member|Admin), "(.*)";$', re.MULTILINE)
_QUOTED = re.compile(r"`zlayerd ([^`]+)`")
_RUST_STRING = re.compile(r'//[^\n]*|\'"\'|("(?:[^"\\]|\\.)*")', re.DOTALL)


class Row(NamedTuple):
    """A verb of the core's advice."""

    verb: str
    about: str
    needs_admin: bool
    words: str


def core_rows() -> list[Row]:
    """The core's table."""
    return [
        Row(re.sub("(?<=.)([A-Z])", r"_\1", verb).lower(), about, who == "Admin", words)
        for verb, about, who, words in _ROW.findall(VERBS.read_text())
    ]


def rust_texts() -> Iterator[tuple[str, str]]:
    """The strings of the core and the server, without those of tests and of the advice itself."""
    for crate in ("core", "scheduler", "net", "requests", "client", "peers", "server*"):
        for file in sorted(ROOT.glob(f"rust/zlayer-{crate}/src/**/*.rs")):
            place = str(file.relative_to(ROOT / "rust"))
            if not re.search("test|/advice/", place) and "zlayerd" in (source := file.read_text()):
                for text in _RUST_STRING.findall(source.partition("#[cfg(test)]\nmod tests {")[0]):
                    yield place, re.sub(r"\\\n\s*", "", text)


def python_texts() -> Iterator[tuple[str, str]]:
    """The package's strings, with the expressions of f-strings in braces; no help or docstrings."""
    package = ROOT / "python/zlayer_native"
    for file in sorted(package.rglob("*.py")):
        if "zlayerd" in (source := file.read_text()):
            place = str(file.relative_to(package))
            yield from ((place, text) for text in _texts(ast.parse(source)))


def _texts(node: ast.AST) -> Iterator[str]:
    match node:
        case ast.Expr(value=ast.Constant()) | ast.keyword(arg="help"):
            return
        case ast.Constant(value=str(text)):
            yield text
        case ast.JoinedStr(values=parts):
            yield "".join(map(_part, parts))
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _texts(child)


def _part(part: ast.expr) -> str:
    if isinstance(part, ast.FormattedValue):
        return "{" + re.sub("[{}]", "", ast.unparse(part.value)) + "}"
    return str(ast.literal_eval(part))


def written_commands() -> dict[str, str]:
    """The commands that messages have in backticks, each with a file that has it."""
    texts = itertools.chain(python_texts(), rust_texts())
    return {words: place for place, text in texts for words in _QUOTED.findall(text)}

"""Finds the environment variables that a project's code reads."""

import ast
import functools
import itertools
import re
from collections.abc import Iterator
from typing import NamedTuple

from zlayer_native.scaffolding.sources import (
    Source,
    argument,
    dotted_name,
    last_name,
    texts_in,
)

_NAME = re.compile(r"[A-Z][A-Z0-9_]*")
#: Functions that return None for a variable that is not set.
_LENIENT = re.compile(r"(?:\w+\.)?(?:getenv|environ\.get)")
#: Those of django-environ, environs, python-decouple and Starlette, which raise an error instead.
_STRICT = re.compile(r"(?:decouple\.)?config|env(?:\.(?!get$|setdefault$|pop$)\w+)?")
#: Functions that read `DATABASE_URL` unless they are given another name.
_DATABASE_READERS = ("dj_database_url.config", "env.db", "env.db_url", "env.dj_db_url")


class Read(NamedTuple):
    """A place where a variable is read.

    Attributes:
        name: the variable.
        source: the file.
        node: the expression, or the field of a settings class.
        default: the value that is used if the variable is not set.
        raises: whether it is an error if the variable is not set.
    """

    name: str
    source: Source
    node: ast.AST
    default: ast.expr | None
    raises: bool

    @property
    def conditions(self) -> list[ast.expr]:
        """The tests of the `if` statements that lead here, except tests of this variable."""
        path = [self.node, *self.source.around(self.node)]
        return [
            outer.test
            for inner, outer in itertools.pairwise(path)
            if isinstance(outer, ast.If)
            and inner is not outer.test
            and self.name not in (*texts_in(outer.test), *map(last_name, ast.walk(outer.test)))
        ]

    @property
    def is_required(self) -> bool:
        """Whether importing the file fails, or leaves the app without a key, unless it is set."""
        optional = (
            ast.If,
            ast.IfExp,
            ast.BoolOp,
            ast.Try,
            ast.Lambda,
            ast.FunctionDef,
            ast.AsyncFunctionDef,
        )
        is_key = self.name.endswith("SECRET_KEY") and self.default is None
        is_reached = not any(isinstance(node, optional) for node in self.source.around(self.node))
        return (self.raises or is_key) and is_reached


@functools.lru_cache(maxsize=1024)
def reads_in(source: Source) -> list[Read]:
    """Return the reads of a file, in the order of their lines."""
    reads = [read for node in source.nodes for read in _reads_at(source, node)]
    return sorted(reads, key=lambda read: getattr(read.node, "lineno", 0))


def _reads_at(source: Source, node: ast.AST) -> Iterator[Read]:
    match node:
        case ast.Subscript(value=value, slice=ast.Constant(value=str(name)), ctx=ast.Load()):
            if last_name(value) == "environ" and _NAME.fullmatch(name):
                yield Read(name, source, node, None, raises=not _has_own_default(source, name))
        case ast.Call() if dotted_name(node) in _DATABASE_READERS:
            name = [*texts_in(argument(node, "env", 0)), "DATABASE_URL"][0]
            default = argument(node, "default", 1)
            yield Read(name, source, node, default, raises=default is None)
        case ast.Call(args=[ast.Constant(value=str(name)), *_]) if _NAME.fullmatch(name):
            default = argument(node, "default", 1) or _alternative(source, node)
            if _LENIENT.fullmatch(dotted_name(node)):
                yield Read(name, source, node, default, raises=False)
            elif _STRICT.fullmatch(dotted_name(node)):
                raises = default is None and not _has_own_default(source, name)
                yield Read(name, source, node, default, raises)
        case ast.ClassDef(bases=bases) if "BaseSettings" in map(last_name, bases):
            yield from _fields(source, node)


def _alternative(source: Source, node: ast.AST) -> ast.expr | None:
    """Return `b` for a node in `a` of `a or b`."""
    for outer in source.around(node):
        if isinstance(outer, ast.BoolOp) and isinstance(outer.op, ast.Or):
            return None if node in ast.walk(outer.values[-1]) else outer.values[-1]
    return None


def _has_own_default(source: Source, name: str) -> bool:
    """Whether a file gives a variable a default, as with `Env(DEBUG=(bool, False))`."""
    default = (
        rf"""\b{name} *= *\(\w+,|environ(\.setdefault\(["']{name}["']|\[["']{name}["']\] *=[^=])"""
    )
    return bool(re.search(default, source.text))


def _fields(source: Source, settings: ast.ClassDef) -> Iterator[Read]:
    """Yield the fields of a class of pydantic-settings."""
    written = ast.get_source_segment(source.text, settings) or ""
    prefix = re.search(r"""env_prefix["']?\s*[=:]\s*["'](\w*)""", written)
    for field in settings.body:
        if isinstance(field, ast.AnnAssign) and isinstance(field.target, ast.Name):
            name, default = f"{prefix[1] if prefix else ''}{field.target.id}".upper(), field.value
            raises = default is None and not re.search(
                "Optional|None|ClassVar", ast.unparse(field.annotation)
            )
            if isinstance(default, ast.Call) and last_name(default) == "Field":
                aliases = (argument(default, key) for key in ("validation_alias", "alias", "env"))
                name = [*(text for alias in aliases for text in texts_in(alias)), name][0]
            if _NAME.fullmatch(name) and name != "MODEL_CONFIG":
                yield Read(name, source, field, default, raises)

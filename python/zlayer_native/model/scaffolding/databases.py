"""Finds where a project keeps its data: in SQLite files, or in database servers."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from zlayer_native.model.scaffolding.sources import (
    Source,
    argument,
    dotted_name,
    last_name,
    texts_in,
)
from zlayer_native.model.scaffolding.variables import Read, reads_in

_SQLITE_URL = re.compile(r"(sqlite(?:\+\w+)?)://(?!$|/?:memory:)")
_SQLITE_FILE = re.compile(r"[^:]*\.(?:db|sqlite3?)")
_SQLITE_ENGINE = re.compile(r"django\.(?:contrib\.gis\.)?db\.backends\.(?:sqlite3|spatialite)")
_SQLITE_OPENER = re.compile(r"(?:aio)?sqlite3?\.connect|(?:\w+\.)?Sqlite(?:Ext)?Database")
_URL_VARIABLE = re.compile(r"\w*(?:DATABASE|DB)_UR[LI]")
_TEXT_METHODS = ("partition", "removeprefix", "replace", "split", "startswith")
_SERVER = re.compile(
    r"(?:django\.db\.backends\.(?=\w+$)|(?=[\w+]+://))(postgres|mysql|mariadb|mongodb|redis)"
)
_SERVER_NAMES = {"postgres": "PostgreSQL", "mysql": "MySQL", "mariadb": "MariaDB"}
_SERVER_NAMES |= {"mongodb": "MongoDB", "redis": "Redis"}
_SERVER_OF_DRIVER = dict.fromkeys(("asyncpg", "psycopg", "psycopg2"), "PostgreSQL")
_SERVER_OF_DRIVER |= {"pymysql": "MySQL", "pymongo": "MongoDB", "motor": "MongoDB"}


class Sqlite(NamedTuple):
    """A project's SQLite databases.

    Attributes:
        variables: the variables that move a database, each with the text before the file's path.
        fixed: the file and line of each database that no variable moves.
    """

    variables: dict[str, str]
    fixed: list[str]


def find_sqlite(sources: Sequence[Source], given: Mapping[str, str]) -> Sqlite:
    """Find the SQLite databases of these files. `given` has the variables of `.env`."""
    variables = {
        name: f"{url[1]}:///" for name, text in given.items() if (url := _SQLITE_URL.match(text))
    }
    fixed: list[str] = []
    opened_by_name: list[str] = []
    for source in sources:
        uses = [
            node
            for node in source.nodes
            if _is_sqlite(node) and not (_is_for_tests(source, node) or _is_pattern(source, node))
        ]
        moved: list[ast.AST] = []
        for read in reads_in(source):
            nearby = [node for node in uses if _scope(source, node) is _scope(source, read.node)]
            if (prefix := _prefix(read, nearby)) is None:
                continue
            value = given.get(read.name, "")
            if not value or _SQLITE_FILE.fullmatch(value):
                variables[read.name] = prefix
            elif "://" not in value:  # It may be a file, or the name of a database on a server.
                continue
            moved += (node for node in nearby if not _opens_literal(node))
        for node in uses:
            if node not in moved:
                is_named = isinstance(node, ast.Call) and not texts_in(node)
                (opened_by_name if is_named else fixed).append(source.place(node))
    # A path that is opened by a name is taken to be the one that a variable sets.
    return Sqlite(variables, fixed if "" in variables.values() else fixed + opened_by_name)


def find_servers(sources: Sequence[Source]) -> Iterator[tuple[str, str]]:
    """Yield the name of each database server that these files address, and the file and line."""
    seen = set()
    for source in sources:
        for node in source.nodes:
            if (server := _server_of(source, node)) and server not in seen:
                seen.add(server)
                yield server, source.place(node)


def is_database_url(read: Read) -> bool:
    """Whether a variable is the only source of a database's address."""
    is_url = _URL_VARIABLE.fullmatch(read.name) and "TEST" not in read.name
    return bool(is_url) and read.default is None and not read.conditions


def _server_of(source: Source, node: ast.AST) -> str | None:
    match node:
        case ast.Constant(value=str(text)) if match := _SERVER.match(text):
            return None if _is_pattern(source, node) else _SERVER_NAMES[match[1]]
        case ast.Import(names=[ast.alias(name=module), *_]) | ast.ImportFrom(module=str(module)):
            return _SERVER_OF_DRIVER.get(module.partition(".")[0])
    return None


def _prefix(read: Read, nearby: Sequence[ast.AST]) -> str | None:
    """Return the text before a database's path in a variable; None if it moves no database."""
    needs_tls = re.search(r"ssl_require *= *(?!False)\S", read.source.text)  # SQLite would fail.
    if read.conditions or needs_tls or "TEST" in read.name:
        return None
    defaults = texts_in(read.default)
    behind = _texts_behind(read.source, read.default) if _URL_VARIABLE.fullmatch(read.name) else ()
    if url := next(filter(None, map(_SQLITE_URL.match, (*defaults, *behind))), None):
        return f"{url[1]}:///"
    if _URL_VARIABLE.fullmatch(read.name) and not any(defaults):
        texts = [node.value for node in nearby if isinstance(node, ast.Constant)]
        if url := next(filter(None, map(_SQLITE_URL.match, map(str, texts))), None):
            return f"{url[1]}:///"
        return "sqlite:///" if texts else None
    is_opened = any(read.node in ast.walk(node) for node in nearby)
    return (
        ""
        if is_opened or _is_django_name(read) or any(map(_SQLITE_FILE.fullmatch, defaults))
        else None
    )


def _texts_behind(source: Source, expression: ast.expr | None) -> Iterator[str]:
    """Yield the string literals of the file's variables and functions that an expression uses."""
    inside = ast.walk(expression or ast.Pass())
    names = {node.id for node in inside if isinstance(node, ast.Name)}
    for node in source.nodes:
        match node:
            case ast.FunctionDef(name=name) | ast.Assign(targets=[ast.Name(id=name)]):
                yield from texts_in(node) if name in names else ()


def _is_pattern(source: Source, node: ast.AST) -> bool:
    """Whether a text serves to recognise or rewrite a URL, and so addresses no database."""
    outer = next(item for item in source.around(node) if not isinstance(item, ast.Tuple))
    is_test = isinstance(outer, ast.Compare) or last_name(outer) in _TEXT_METHODS
    return isinstance(node, ast.Constant) and is_test


def _is_django_name(read: Read) -> bool:
    """Whether a variable is the `NAME` of a Django database whose `ENGINE` is SQLite."""
    table = next(read.source.around(read.node), None)
    if not isinstance(table, ast.Dict):
        return False
    entries = {
        "".join(texts_in(key)): value for key, value in zip(table.keys, table.values, strict=True)
    }
    return entries.get("NAME") is read.node and _is_sqlite(entries.get("ENGINE"))


def _is_sqlite(node: ast.AST | None) -> bool:
    match node:
        case ast.Constant(value=str(text)):
            return bool(_SQLITE_URL.match(text) or _SQLITE_ENGINE.fullmatch(text))
        case ast.Call():
            return bool(_SQLITE_OPENER.fullmatch(dotted_name(node))) and ":memory:" not in texts_in(
                node
            )
    return False


def _opens_literal(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and isinstance(argument(node, "database", 0), ast.Constant)


def _is_for_tests(source: Source, node: ast.AST) -> bool:
    return getattr(_scope(source, node), "name", "").lower().startswith("test")


def _scope(source: Source, node: ast.AST) -> ast.AST | None:
    scopes = (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
    return next((outer for outer in source.around(node) if isinstance(outer, scopes)), None)

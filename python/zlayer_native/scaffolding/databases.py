"""Recognises the addresses of databases, and finds the database servers that a project uses."""

import ast
import re
from collections.abc import Iterator, Sequence

from zlayer_native.scaffolding.sources import Source, last_name
from zlayer_native.scaffolding.variables import Read

SQLITE_URL = re.compile(r"(sqlite(?:\+\w+)?)://(?!$|/?:memory:)")
_URL_VARIABLE = re.compile(r"\w*(?:DATABASE|DB)_UR[LI]")
_TEXT_METHODS = ("partition", "removeprefix", "replace", "split", "startswith")
_SERVER = re.compile(
    r"(?:django\.db\.backends\.(?=\w+$)|(?=[\w+]+://))(postgres|mysql|mariadb|mongodb|redis)"
)
_SERVER_NAMES = {"postgres": "PostgreSQL", "mysql": "MySQL", "mariadb": "MariaDB"}
_SERVER_NAMES |= {"mongodb": "MongoDB", "redis": "Redis"}
_SERVER_OF_DRIVER = dict.fromkeys(("asyncpg", "psycopg", "psycopg2"), "PostgreSQL")
_SERVER_OF_DRIVER |= {"pymysql": "MySQL", "pymongo": "MongoDB", "motor": "MongoDB"}


def find_servers(sources: Sequence[Source]) -> Iterator[tuple[str, str]]:
    """Yield the name of each database server that these files address, and the file and line."""
    seen = set()
    for source in sources:
        for node in source.nodes:
            if (server := _server_of(source, node)) and server not in seen:
                seen.add(server)
                yield server, source.place(node)


def is_url_variable(name: str) -> bool:
    """Whether a variable is named like the address of the program's database."""
    return bool(_URL_VARIABLE.fullmatch(name)) and "TEST" not in name


def is_database_url(read: Read) -> bool:
    """Whether a variable is the only source of a database's address."""
    return is_url_variable(read.name) and read.default is None and not read.conditions


def _server_of(source: Source, node: ast.AST) -> str | None:
    match node:
        case ast.Constant(value=str(text)) if match := _SERVER.match(text):
            return None if is_pattern(source, node) else _SERVER_NAMES[match[1]]
        case ast.Import(names=[ast.alias(name=module), *_]) | ast.ImportFrom(module=str(module)):
            return _SERVER_OF_DRIVER.get(module.partition(".")[0])
    return None


def is_pattern(source: Source, node: ast.AST) -> bool:
    """Whether a text serves to recognise or rewrite a URL, and so addresses no database."""
    outer = next(item for item in source.around(node) if not isinstance(item, ast.Tuple))
    is_test = isinstance(outer, ast.Compare) or last_name(outer) in _TEXT_METHODS
    return isinstance(node, ast.Constant) and is_test

"""Finds the paths in which a program stores data: SQLite databases, uploads and other files."""

import ast
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from zlayer_native.model.scalars.kept_paths import covers, outermost
from zlayer_native.scaffolding.databases import (
    SQLITE_URL,
    is_database_url,
    is_pattern,
    is_url_variable,
)
from zlayer_native.scaffolding.packages import find_packages
from zlayer_native.scaffolding.paths import UNKNOWN, Paths, is_for_tests, scope_of
from zlayer_native.scaffolding.project import Project
from zlayer_native.scaffolding.sources import (
    Source,
    argument,
    dotted_name,
    last_name,
    texts_in,
)
from zlayer_native.scaffolding.variables import reads_in

_SQLITE_FILE = re.compile(r"[^:]*\.(?:db|sqlite3?)")
_SQLITE_ENGINE = re.compile(r"django\.(?:contrib\.gis\.)?db\.backends\.(?:sqlite3|spatialite)")
_SQLITE_OPENER = re.compile(r"(?:aio)?sqlite3?\.connect|(?:\w+\.)?Sqlite(?:Ext)?Database")
_UPLOAD_SETTING = re.compile(r"(?i)(?:\w*_)?(?:upload\w*|media)_(?:folder|dir\w*|path|root|dest)")
#: The functions that write a file, each with the position of its path; None for the receiver.
_WRITERS = {"save": 0, "write_text": None, "write_bytes": None, "to_csv": 0, "savefig": 0}
_WRITERS |= {"TinyDB": 0, "copyfile": 1, "imwrite": 0}
#: Before version 3, Flask-SQLAlchemy looks for a relative path beside the app, not in `instance/`.
_OLD_FLASK_SQLALCHEMY = re.compile(
    r"""(?i)flask.sqlalchemy["']?(?:\s*(?:[=~]=\s*[012]\.|[>=\d., ]*<\s*[23])"""
    r"""|\s*(?:=|version =|: \{[^}]*"version":) "[=^~]*[012]\.)"""
)
#: What `keep` accepts, without files that are code or logs.
_KEEPABLE = re.compile(r"(?![~$])[^*?\\\x00-\x1f\x7f]{1,500}(?<!\.py)(?<!\.log)")
_PATHS_MAX = 32


class DataFiles:
    """The data that a program stores in files.

    Args:
        project: the project.
        sources: the files that the program may import.
        settings: those that configure its database.
        folder: the folder in which it starts.
        given: the variables of `.env`.

    Attributes:
        databases: the file and line of each SQLite database, by its path in the project.
        unlocated: the file and line of each SQLite database whose path is unknown or elsewhere.
        variables: the variables that must name a database in the project, with their values.
    """

    def __init__(
        self,
        project: Project,
        sources: Sequence[Source],
        settings: Sequence[Source],
        folder: PurePosixPath,
        given: Mapping[str, str],
    ) -> None:
        self._project, self._sources = project, sources
        self.databases: dict[str, str] = {}
        self.unlocated: list[str] = []
        self.variables: dict[str, str] = {}
        self._move_outside_databases(settings, given)
        others = {name: text for name, text in given.items() if name not in self.variables}
        self._paths = Paths(project, [*settings, *sources], folder, others)
        for name, text in others.items():
            if SQLITE_URL.match(text) and "TEST" not in name:
                self._add_database([text], f".env's {name}", is_of_flask=self._has_flask_sqlalchemy)
        for source in dict.fromkeys([*settings, *sources]):
            self._add_databases(source, others, is_settings=source in settings)
        if self.databases:  # The other places probably open the same files.
            self.unlocated.clear()

    @property
    def has_sqlite(self) -> bool:
        """Whether the program uses SQLite."""
        return bool(self.databases or self.unlocated)

    def to_keep(self, *, has_uploads: bool) -> dict[str, str]:
        """Return the value of `keep`, with the file and line that each path comes from."""
        places = {**dict(self._written() if has_uploads else ()), **self.databases}
        # Starlette serves no file through a link, unless its whole folder is that link.
        for folder in self._static_folders():
            if inner := next((path for path in places if covers([folder], path)), None):
                places[folder] = places[inner]
        code = [str(source.path) for source in self._project.sources]
        paths = [
            path
            for path in places
            if _KEEPABLE.fullmatch(path) and not any(covers([path], file) for file in code)
        ]
        paths = sorted(outermost(paths), key=lambda path: path not in self.databases)
        return {path: places[path] for path in paths[:_PATHS_MAX]}

    def _move_outside_databases(self, sources: Sequence[Source], given: Mapping[str, str]) -> None:
        """Point each variable that names a database by an absolute path into the project."""
        reads = [read for source in sources for read in reads_in(source)]
        texts = {
            read.name: (read.default.value, read.source.place(read.node))
            for read in reads
            if isinstance(read.default, ast.Constant) and isinstance(read.default.value, str)
        }
        texts |= {name: (text, f".env's {name}") for name, text in given.items() if text}
        for name, (text, place) in texts.items():
            prefix, path = _split_url(text)
            is_sqlite = prefix or _SQLITE_FILE.fullmatch(text)
            if is_sqlite and path.startswith("/") and "TEST" not in name:
                self._set_variable(name, prefix, file := posixpath.basename(path))
                self.databases[file] = place

    def _set_variable(self, name: str, prefix: str, path: str) -> None:
        self.variables[name] = f"{prefix}${{REPLICA_ARTIFACT}}/{path}"

    def _add_databases(
        self, source: Source, given: Mapping[str, str], *, is_settings: bool
    ) -> None:
        overridden = {read.default for read in reads_in(source) if given.get(read.name)}
        for node in source.nodes:
            found = self._database_at(source, node)
            if found is None or found in overridden or is_for_tests(source, node):
                continue
            is_own_engine = "engine" in last_name(next(source.around(found), None))
            is_of_flask = self._has_flask_sqlalchemy and not is_own_engine
            texts = self._paths.values(source, found)
            added = self._add_database(texts, source.place(node), is_of_flask=is_of_flask)
            if added and is_settings:
                self._set_url_variables(source, node, *added)

    def _database_at(self, source: Source, node: ast.AST) -> ast.AST | None:
        """Return the expression with a database's path or URL, if a node names one."""
        match node:
            case ast.Constant(value=str(text)) if SQLITE_URL.match(text):
                return None if is_pattern(source, node) else _whole_text(source, node)
            case ast.Call() if _SQLITE_OPENER.fullmatch(dotted_name(node)) or (
                dotted_name(node) == "connect" and "sqlite3" in source.imports
            ):
                return argument(node, "database", 0)
            case ast.Dict(keys=keys, values=values):
                entries = dict(zip(("".join(texts_in(key)) for key in keys), values, strict=True))
                engines = self._paths.values(source, entries.get("ENGINE"))
                return entries.get("NAME") if any(map(_SQLITE_ENGINE.fullmatch, engines)) else None
        return None

    def _add_database(
        self, texts: Sequence[str], place: str, *, is_of_flask: bool
    ) -> tuple[str, str] | None:
        """Record the files that these paths or URLs name; return one, with its URL's scheme."""
        added = None
        for text in texts:
            prefix, path = _split_url(text)
            path, _, options = path.removeprefix("file:").partition("?")
            if path in ("", ":memory:") or "://" in path or re.search("mode=(ro|memory)", options):
                continue
            starts = self._flask_folders() if prefix and is_of_flask else [None]
            inside = [self._paths.in_project(path, start) for start in starts or [None]]
            if not (paths := [*filter(None, map(_known_part, inside))]):
                self.unlocated.append(place)
            for kept in paths:
                self.databases.setdefault(kept, place)
                added = added if kept.endswith("/") else (prefix or "sqlite:///", kept)
        return added

    def _set_url_variables(self, source: Source, use: ast.AST, prefix: str, path: str) -> None:
        """Point a variable such as `DATABASE_URL` at a database, if the code needs it."""
        if re.search(r"ssl_require *= *(?!False)\S", source.text):  # SQLite would fail.
            return
        for read in reads_in(source):
            is_needed = is_database_url(read) or (read.is_required and is_url_variable(read.name))
            is_beside = scope_of(source, read.node) is scope_of(source, use)
            if is_needed and is_beside and self._paths.values(source, read.node) == [UNKNOWN]:
                self._set_variable(read.name, prefix, path)

    @property
    def _has_flask_sqlalchemy(self) -> bool:
        return any("flask_sqlalchemy" in source.imports for source in self._sources)

    def _flask_folders(self) -> list[str | None]:
        """Return the folders in which Flask-SQLAlchemy may look for a relative path."""
        declared = find_packages(self._project, self._sources[0])
        files = filter(None, (declared.lock, declared.file))
        text = "\n".join([*declared.lines, *map(self._project.text, files)])
        name = "root_path" if _OLD_FLASK_SQLALCHEMY.search(text) else "instance_path"
        return [*self._paths.of_flask(name)]

    def _written(self) -> Iterator[tuple[str, str]]:
        """Yield the upload folders and the files that the code writes, each with file and line."""
        has_media_root = False
        for name, settings in self._paths.settings.items():
            for source, node in settings if _UPLOAD_SETTING.fullmatch(name) else ():
                for folder in self._located(source, node, f"/{UNKNOWN}"):
                    has_media_root |= name == "MEDIA_ROOT"
                    yield folder, source.place(node)
        for source in self._sources:
            for call in (node for node in source.nodes if isinstance(node, ast.Call)):
                paths = [*self._located(source, _written_path(call))]
                # Without `MEDIA_ROOT`, Django stores uploads below the folder in which it starts.
                if not has_media_root and last_name(call) in ("FileField", "ImageField"):
                    paths += self._located(source, argument(call, "upload_to"), f"/{UNKNOWN}")
                if paths and not is_for_tests(source, call):
                    yield from ((path, source.place(call)) for path in paths)

    def _located(self, source: Source, node: ast.AST | None, suffix: str = "") -> Iterator[str]:
        for text in self._paths.values(source, node):
            path = self._paths.in_project(re.sub("%.*", UNKNOWN, text) + suffix) if text else None
            if known := _known_part(path):
                yield known

    def _static_folders(self) -> Iterator[str]:
        for source in self._sources:
            for node in source.nodes:
                if isinstance(node, ast.Call) and last_name(node) == "StaticFiles":
                    yield from self._located(source, argument(node, "directory"), f"/{UNKNOWN}")


def _split_url(text: str) -> tuple[str, str]:
    """Split a SQLite URL into the text before its path, and the path. A path has no such text."""
    url = SQLITE_URL.match(text)
    return (f"{url[1]}:///", text[url.end() :].removeprefix("/")) if url else ("", text)


def _known_part(path: str | None) -> str | None:
    """Return a path, or if its end is unknown, the folder that is known."""
    if path and UNKNOWN in path:
        folder = posixpath.dirname(path.partition(UNKNOWN)[0])
        return folder and f"{folder}/"
    return path


def _whole_text(source: Source, part: ast.AST) -> ast.AST:
    """Return the expression that makes a whole text from a literal part."""
    for outer in source.around(part):
        is_format = getattr(getattr(outer, "func", outer), "attr", "") == "format"
        if not (is_format or isinstance(outer, ast.JoinedStr | ast.BinOp)):
            break
        part = outer
    return part


def _written_path(call: ast.Call) -> ast.AST | None:
    """Return the path of the file that a call writes, if it writes one."""
    receiver = call.func.value if isinstance(call.func, ast.Attribute) else None
    name = getattr(call.func, "attr", None) or last_name(call)
    if name == "open":
        is_method = receiver is not None and last_name(receiver) not in ("aiofiles", "codecs", "io")
        modes = texts_in(argument(call, "mode", 0 if is_method else 1))
        is_written = any(re.fullmatch("[bt]?([wax]|r[bt]?[+])[bt+]*", mode) for mode in modes)
        return (receiver if is_method else argument(call, "file", 0)) if is_written else None
    if name not in _WRITERS:
        return None
    position = _WRITERS[name]
    return receiver if position is None else argument(call, "dst", position)

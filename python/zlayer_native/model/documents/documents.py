"""The documents of service and job files, as plain data with the location of each key."""

import dataclasses
import functools
import itertools
import os
import re
import stat
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from zlayer_native.errors import ConfigError
from zlayer_native.model.documents.env_differences import EnvLine
from zlayer_native.model.documents.env_files import merge_env_files
from zlayer_native.model.documents.file_vars import FileVars
from zlayer_native.model.documents.shared_settings import SharedSettings
from zlayer_native.model.readers.builder import SOURCE_BYTES_MAX, Builder
from zlayer_native.model.readers.json_source import read_json
from zlayer_native.model.reporting.origins import Layer, Origin
from zlayer_native.model.reporting.origins import Path as KeyPath
from zlayer_native.model.reporting.problems import (
    ConfigProblem,
    SyntaxProblem,
    is_null,
    shown,
)
from zlayer_native.model.reporting.redaction import shown_path
from zlayer_native.system.files.decoding import UndecodableText, decode_text, wide_encoding
lazy from zlayer_native.model.readers.yaml_source import Expansion, read_yaml

#: The path that means standard input.
STDIN = "-"
#: Maximum documents in a file, and maximum service files in a folder. This is ten times as many as
#: a large installation has.
DOCUMENTS_MAX = 10_000
_EXTENSIONS = (".yaml", ".yml", ".json")
#: Prefix of keys that only hold anchors, as in Compose.
_EXTENSION_KEY = "x-"
#: Starts a document wherever it appears; YAML forbids such a line even in a quoted string.
_MARK = re.compile(r"^(?:%YAML[ \t][^\n]*\n)?---(?=\s|$)", re.MULTILINE)


class Document(NamedTuple):
    """A top-level mapping from the file `path`."""

    data: dict[str, Any]
    places: dict[KeyPath, Origin]
    path: str
    #: Keys whose values could not be read, which has been reported already.
    unread: set[KeyPath]
    #: The files that the key `env_file` names. `expand` fills this list.
    env_files: list[Path]
    #: The line that sets each variable in `env_files`. `expand` fills this map.
    env_lines: dict[str, EnvLine]

    def expand(self, variables: FileVars) -> list[ConfigProblem]:
        """Substitute `vars` and merge `env_file` into the data; return the problems."""
        try:
            if not (problems := variables.fill(self.data)):
                folder = Path(self.path).parent
                self.env_files.extend(merge_env_files(self.data, folder, self.env_lines))
        except ValueError as error:
            problems = [ConfigProblem(("env_file",), str(error))]
        place = Layer(self.data, self.places).origin_of
        return [dataclasses.replace(problem, origin=place(problem.path)) for problem in problems]


def name_of(path: str) -> str:
    """Return the name of a path for messages."""
    return "standard input" if path == STDIN else shown_path(os.fspath(path))


def files_of(path: str) -> list[str]:
    """Return the service files of a folder, without hidden ones; or the path itself."""
    # Unlike `Path.is_dir`, `os.path.isdir` never raises.
    if path == STDIN or not os.path.isdir(path):  # noqa: PTH112
        return [path]
    try:
        files = sorted(
            str(file)
            for file in Path(path).iterdir()
            if file.suffix.lower() in _EXTENSIONS and not file.name.startswith(".")
        )
    except OSError as error:
        raise ConfigError(f"{name_of(path)}: can't be read: {error.strerror}") from None
    if not 1 <= len(files) <= DOCUMENTS_MAX:
        raise ConfigError(
            f"{name_of(path)}: the folder has {len(files)} files named *.yaml, *.yml or *.json"
            f" (expected 1 to {DOCUMENTS_MAX}; subfolders are not read)"
        )
    return files


def is_special(file: str) -> bool:
    """Whether a folder entry is not a regular file. Reading a pipe could block forever."""
    try:
        return not stat.S_ISREG(Path(file).stat().st_mode)
    except OSError:
        return False  # Reading it reports the error.


def read(path: str) -> Iterator[Document | ConfigProblem]:
    """Yield the documents of one file, and its problems.

    Raises:
        ConfigError: it can't be read.
    """
    name = name_of(path)
    text = _text(path, name)
    parse = read_json if path.lower().endswith(".json") else _yaml_reader()
    shared = SharedSettings()
    for document, lines_before in _documents(text, name):
        builder = Builder(lambda line, skip=lines_before: Origin("file", name, line + skip))  # type: ignore[misc]
        try:
            parse(document, builder)
        except SyntaxProblem as problem:
            origin = Origin("file", name, problem.line + lines_before if problem.line else 0)
            yield from builder.problems
            yield ConfigProblem((), problem.text, problem.remedy(document), origin=origin)
        else:
            yield from builder.problems
            if isinstance(data := builder.value, dict):
                data = {
                    key: value for key, value in data.items() if not key.startswith(_EXTENSION_KEY)
                }
                unread = {problem.path for problem in builder.problems if problem.unread}
                if problem_of_sharing := shared.fill(data, builder.origins):
                    yield problem_of_sharing
                else:
                    yield Document(data, builder.origins, path, unread, [], {})
            elif not is_null(data):  # Null is an empty document, or only comments.
                message = f"got {shown(data)}"
                yield ConfigProblem((), message, "a block of keys", origin=builder.origins[()])


def _yaml_reader() -> Callable[[str, Builder], None]:
    """Return a reader for the documents of one file."""
    return functools.partial(read_yaml, expansion=Expansion())


def _documents(text: str, name: str) -> Iterator[tuple[str, int]]:
    """Yield each document of a YAML file, with the number of lines before it.

    Raises:
        ConfigError: there are too many.
    """
    marks = [match.start() for match in itertools.islice(_MARK.finditer(text), DOCUMENTS_MAX + 1)]
    if len(marks) > DOCUMENTS_MAX:
        raise ConfigError(f"{name}: too many documents (expected at most {DOCUMENTS_MAX})")
    lines_before = 0
    for start, end in itertools.pairwise([0, *marks, len(text)]):
        document = text[start:end]
        yield document, lines_before
        lines_before += document.count("\n")


def _text(path: str, name: str) -> str:
    try:
        if path == STDIN:
            content = sys.stdin.buffer.read(SOURCE_BYTES_MAX + 1)
        else:
            with Path(path).open("rb") as file:
                content = file.read(SOURCE_BYTES_MAX + 1)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not a valid file name"
        raise ConfigError(f"{name}: can't be read: {reason}") from None
    if len(content) > SOURCE_BYTES_MAX:
        raise ConfigError(f"{name}: too long (expected at most {SOURCE_BYTES_MAX} bytes)")
    if encoding := wide_encoding(content):
        raise ConfigError(f"{name} is {encoding}: save it as UTF-8")
    try:
        return decode_text(content)
    except UndecodableText as error:
        raise ConfigError(f"{name}:{error.line}: {error}") from None

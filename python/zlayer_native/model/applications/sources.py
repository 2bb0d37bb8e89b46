"""The files of an application: its documents, with their variables filled in."""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.model.applications.recognition import is_declaration, may_declare
from zlayer_native.model.documents import documents
from zlayer_native.model.documents.documents import Document
from zlayer_native.model.documents.file_vars import (
    VALUE_EXPECTED,
    FileVars,
    suggestions,
    text_of,
)
from zlayer_native.model.reporting.origins import Layer, Origin
from zlayer_native.model.reporting.problems import ConfigProblem, report, shown


class Sources:
    """The documents of files and folders, with their variables filled in.

    Args:
        paths: files, folders, or `-` for standard input.
        given: values of variables. They override `var_files`, where a later file overrides an
            earlier one.
        var_files: YAML or JSON files with values of variables.

    Attributes:
        documents: the documents that could be read, in file order.
        problems: problems with the other documents, and with the variables.
        skipped: the files in folders that declare no service or job.
        files: real paths of the files that were used. They are left out of artifacts, since editing
            one would otherwise restart every service that shares the folder.

    Raises:
        ConfigError: a file can't be read, or a path declares nothing.
    """

    def __init__(
        self, paths: Sequence[str], given: Mapping[str, object], var_files: Sequence[str]
    ) -> None:
        self.documents: list[Document] = []
        self.problems: list[ConfigProblem] = []
        self.skipped: list[str] = []
        self._what = ", ".join(map(documents.name_of, paths))
        values, origins = self._values(given, var_files)
        variables = FileVars(values)
        var_paths = {*map(os.path.realpath, var_files)}
        read: list[Document] = []
        for path in paths:
            if not (items := [*self._read(path, var_paths)]):
                message = f"{documents.name_of(path)}: contains no service or job"
                if any("compose" in Path(item).name for item in self.skipped):
                    message += "; Compose files are not read: use `zlayerd import FILE`"
                raise ConfigError(message)
            for item in items:
                self._add(item, variables)
            read += (item for item in items if isinstance(item, Document))
        document_files = (str(file) for item in read for file in (item.path, *item.env_files))
        self.files = frozenset(var_paths.union(map(os.path.realpath, document_files)))
        unused = [] if self.problems else [name for name in values if name not in variables.used]
        for name, suggested in suggestions(unused, variables.declared).items():
            message = f"no document declares this variable{suggested}"
            if name in variables.declared:
                message = f"no document uses ${{var.{name}}}"
            self.problems.append(ConfigProblem((name,), message, origin=origins[name]))

    def error(self, problems: Sequence[ConfigProblem]) -> ConfigError:
        """Return one error that lists these problems. Each problem must have its `origin` set."""
        return report(problems, Layer(), what=self._what)

    def _add(self, item: Document | ConfigProblem, variables: FileVars) -> None:
        if isinstance(item, ConfigProblem):
            self.problems.append(item)
            return
        self.problems += (problems := item.expand(variables))
        if not problems:
            self.documents.append(item)

    def _values(
        self, given: Mapping[str, object], files: Sequence[str]
    ) -> tuple[dict[str, str], dict[str, Origin]]:
        settings: dict[str, tuple[object, Origin]] = {}
        for item in (item for file in files for item in documents.read(file)):
            if isinstance(item, ConfigProblem):
                self.problems.append(item)
            else:
                settings |= {
                    name: (value, item.places[(name,)]) for name, value in item.data.items()
                }
        settings |= {name: (value, Origin("flag", "--var")) for name, value in given.items()}
        for name, (value, origin) in settings.items():
            if (text := text_of(value)) is None or re.search("[\ud800-\udfff]", text):
                message = f"got {shown(value)}"
                self.problems.append(ConfigProblem((name,), message, VALUE_EXPECTED, origin=origin))
        values = {name: text_of(value) or "" for name, (value, _) in settings.items()}
        return values, {name: origin for name, (_, origin) in settings.items()}

    def _read(self, path: str, var_files: set[str]) -> Iterator[Document | ConfigProblem]:
        for file in documents.files_of(path):
            if file == path:
                yield from documents.read(file)
            elif os.path.realpath(file) not in var_files:
                items = _declarations(file)
                if not items:
                    self.skipped.append(documents.name_of(file))
                yield from items


def _declarations(file: str) -> list[Document | ConfigProblem]:
    """Read a file in a folder; return nothing if it is not a declaration."""
    if re.search(r"[-.]lock\.\w+$", file):  # A package manager's lock file, which is large.
        return []
    if documents.is_special(file):
        return []
    try:
        items = [*documents.read(file)]
    except ConfigError:
        if may_declare(file):
            raise
        return []
    for item in items:
        if isinstance(item, ConfigProblem):
            if may_declare(file):
                return items
        elif is_declaration({*map(str, item.data)}):
            return items
    return []

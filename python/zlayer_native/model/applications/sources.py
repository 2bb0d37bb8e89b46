"""The files of an application: its documents, with their variables filled in."""

from __future__ import annotations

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
        warnings: warnings for the user.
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
        self.warnings: list[str] = []
        self.skipped: list[str] = []
        self._what = ", ".join(map(documents.name_of, paths))
        values, origins = self._values(given, var_files)
        variables = FileVars(values)
        taken = {*map(os.path.realpath, var_files)}
        read: list[Document] = []
        for path in paths:
            if not (found := [*self._read(path, taken)]):
                told = f"{documents.name_of(path)}: contains no service or job"
                if any("compose" in Path(one).name for one in self.skipped):
                    told += "; Compose files are not read: use `zlayerd import --network FILE`"
                raise ConfigError(told)
            for one in found:
                self._add(one, variables)
            read += (one for one in found if isinstance(one, Document))
        own = (str(file) for one in read for file in (one.path, *one.env_files))
        self.files = frozenset(taken.union(map(os.path.realpath, own)))
        unused = [] if self.problems else [name for name in values if name not in variables.used]
        for name, suggested in suggestions(unused, variables.declared).items():
            told = f"no document declares this variable{suggested}"
            if name in variables.declared:
                told = f"no document uses ${{var.{name}}}"
            self.problems.append(ConfigProblem((name,), told, origin=origins[name]))

    def error(self, problems: Sequence[ConfigProblem]) -> ConfigError:
        """Return the report of problems that have their origins."""
        return report(problems, Layer(), what=self._what)

    def _add(self, one: Document | ConfigProblem, variables: FileVars) -> None:
        if isinstance(one, ConfigProblem):
            self.problems.append(one)
            return
        self.warnings += one.vars_warnings()
        self.problems += (problems := one.expand(variables))
        if not problems:
            self.documents.append(one)

    def _values(
        self, given: Mapping[str, object], files: Sequence[str]
    ) -> tuple[dict[str, str], dict[str, Origin]]:
        found: dict[str, tuple[object, Origin]] = {}
        for one in (one for file in files for one in documents.read(file)):
            if isinstance(one, ConfigProblem):
                self.problems.append(one)
            else:
                found |= {name: (value, one.places[(name,)]) for name, value in one.data.items()}
        found |= {name: (value, Origin("flag", "--var")) for name, value in given.items()}
        for name, (value, origin) in found.items():
            if (text := text_of(value)) is None or re.search("[\ud800-\udfff]", text):
                told = f"got {shown(value)}"
                self.problems.append(ConfigProblem((name,), told, VALUE_EXPECTED, origin=origin))
        values = {name: text_of(value) or "" for name, (value, _) in found.items()}
        return values, {name: origin for name, (_, origin) in found.items()}

    def _read(self, path: str, var_files: set[str]) -> Iterator[Document | ConfigProblem]:
        for file in documents.files_of(path):
            if file == path:
                yield from documents.read(file)
            elif os.path.realpath(file) not in var_files:
                found = _declarations(file)
                if not found:
                    self.skipped.append(documents.name_of(file))
                yield from found


def _declarations(file: str) -> list[Document | ConfigProblem]:
    """Read a file in a folder; return nothing if it is not a declaration."""
    if re.search(r"[-.]lock\.\w+$", file):  # A package manager's lock file, which is large.
        return []
    if documents.is_special(file):
        return []
    try:
        found = [*documents.read(file)]
    except ConfigError:
        if may_declare(file):
            raise
        return []
    for one in found:
        if isinstance(one, ConfigProblem):
            if may_declare(file):
                return found
        elif is_declaration({*map(str, one.data)}):
            return found
    return []

"""A project's folder, and the readers of its files."""

import functools
import json
import re
import tomllib
from pathlib import Path, PurePath
from typing import Any

from zlayer_native.errors import ConfigError
from zlayer_native.model.documents.env_files import read_env_file
from zlayer_native.model.workload.requirements_file import FILE_BYTES_MAX, text_of
from zlayer_native.scaffolding.modules import Modules
from zlayer_native.scaffolding.sources import find_sources
from zlayer_native.system.files.limited_input import read_limited

#: Leaves room in a name of 63 characters for the name of a process or a variable.
_NAME_CHARACTERS_MAX = 30
_PROCESS = re.compile(r"([\w-]{1,30})\s*:\s*(\S.*)", re.ASCII)
_PROCESSES_MAX = 50


class Project:
    """A project's folder, as far as it can be read without running anything.

    Its methods raise `ConfigError`, with the file and the line, for a file that can't be read.

    Attributes:
        sources: its Python files.
        modules: the imports between them.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.sources = find_sources(folder)
        self.modules = Modules(self.sources)

    @functools.cached_property
    def name(self) -> str:
        """A valid name for its service or job."""
        declared = self.toml("pyproject.toml")
        written = setting(declared, "project.name", str) or setting(
            declared, "tool.poetry.name", str
        )
        name = re.sub(r"[^a-z0-9]+", "-", (written or self.folder.resolve().name).lower())
        return name[:_NAME_CHARACTERS_MAX].strip("-") or "app"

    @functools.cached_property
    def processes(self) -> dict[str, str]:
        """The commands of its Procfile, by process type."""
        processes: dict[str, str] = {}
        for number, line in enumerate(map(str.strip, self.text("Procfile").split("\n")), 1):
            if not line or line.startswith(("#", "//")):
                continue
            if not (match := _PROCESS.fullmatch(line)):
                raise ConfigError(f"Procfile:{number}: expected a line such as `web: COMMAND`")
            kind = match[1].lower().replace("_", "-").strip("-") or "process"
            if kind in processes:
                raise ConfigError(f"Procfile:{number}: a second process {kind}: remove one")
            if len(processes) == _PROCESSES_MAX:
                raise ConfigError(f"Procfile:{number}: more than {_PROCESSES_MAX} processes")
            processes[kind] = match[2]
        return processes

    def has(self, path: PurePath | str) -> bool:
        """Whether the project has this regular file."""
        try:
            return (self.folder / path).is_file()
        except OSError, ValueError:
            return False

    def content(self, path: PurePath | str) -> bytes:
        """Return a file's bytes; nothing if there is no such file."""
        if not self.has(path):
            return b""
        try:
            content = read_limited((self.folder / path).absolute(), FILE_BYTES_MAX)
        except OSError as error:
            raise ConfigError(f"{path}: can't be read: {error.strerror}") from None
        return content

    def text(self, path: PurePath | str) -> str:
        """Return a file's text; nothing if there is no such file."""
        try:
            return text_of(self.content(path), str(path))
        except ValueError as error:
            raise ConfigError(str(error)) from None

    def toml(self, path: PurePath | str) -> dict[str, Any]:
        """Parse a TOML file; empty if there is no such file."""
        try:
            return tomllib.loads(self.text(path))
        except (tomllib.TOMLDecodeError, RecursionError) as error:
            raise ConfigError(f"{path}: {error}") from None

    def json(self, path: PurePath | str) -> object:
        """Parse a JSON file; empty if there is no such file."""
        try:
            return json.loads(self.text(path).strip() or "{}")
        except (ValueError, RecursionError) as error:
            raise ConfigError(f"{path}: {error}") from None

    def variables(self, path: PurePath | str) -> dict[str, str]:
        """Return the variables of a file such as `.env`; none if there is no such file."""
        try:
            return read_env_file(self.folder / path) if self.has(path) else {}
        except ValueError as error:
            raise ConfigError(str(error)) from None


def setting(document: object, path: str, kind: type) -> Any:
    """Return a value of a parsed file; an empty one if it is missing or of another type."""
    for key in path.split("."):
        document = document.get(key) if isinstance(document, dict) else None
    return document if isinstance(document, kind) else kind()

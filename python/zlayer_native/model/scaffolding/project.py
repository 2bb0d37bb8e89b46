"""What a project's folder says about its name, its packages and its processes."""

from __future__ import annotations

import re
import sys
import tomllib
from pathlib import Path
from typing import Any

from zlayer_native.errors import ConfigError
from zlayer_native.model.scaffolding.sources import find_sources, read_text

_REQUIREMENTS_FILES = (
    "requirements.txt",
    *(f"requirements/{name}.txt" for name in ("production", "prod", "base")),
)
#: A requirement's name and extras.
_REQUIREMENT = re.compile(r"([A-Za-z0-9][\w.-]*)\s*(?:\[([^]]*)])?")
_INCLUDE = re.compile(r"(?:-r|--requirement)[\s=]*(\S+)")
_INCLUDES_MAX = 20
#: Leaves room in a name of 63 characters for a replica's number.
_NAME_CHARACTERS_MAX = 50


class Project:
    """A project's folder, as far as it can be read without running anything.

    Attributes:
        sources: its Python files.
        requirements_file: the file that declares its packages, if there is one.
        requirements: the packages in that file, as requirement specifiers.

    Raises:
        ConfigError: its `pyproject.toml` is not valid TOML.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.sources = find_sources(folder)
        try:
            self._pyproject = tomllib.loads(read_text(folder / "pyproject.toml"))
        except (tomllib.TOMLDecodeError, RecursionError) as error:
            raise ConfigError(f"pyproject.toml: {error}") from None
        self.requirements_file, self.requirements = self._declared()

    @property
    def name(self) -> str:
        """A valid name for its service or job."""
        written = self._setting("project.name", str) or self._setting("tool.poetry.name", str)
        name = re.sub(r"[^a-z0-9]+", "-", (written or self.folder.resolve().name).lower())
        return name[:_NAME_CHARACTERS_MAX].strip("-") or "app"

    @property
    def scripts(self) -> list[str]:
        """The commands that installing the project creates."""
        if self.requirements_file != "pyproject.toml":
            return []
        return [
            *self._setting("project.scripts", dict),
            *self._setting("tool.poetry.scripts", dict),
        ]

    @property
    def processes(self) -> dict[str, str]:
        """The commands of its Procfile, by process type."""
        text = read_text(self.folder / "Procfile")
        return dict(re.findall(r"^([\w-]+):[ \t]*(\S.*?)\s*$", text, re.MULTILINE))

    def requires(self, package: str, *extras: str) -> bool:
        """Whether it declares a package; with `extras`, only together with one of them."""
        for match in filter(None, map(_REQUIREMENT.match, self.requirements)):
            declared = {extra.strip() for extra in (match[2] or "").split(",")}
            if match[1].lower() == package and (not extras or not declared.isdisjoint(extras)):
                return True
        return False

    def foreign_imports(self) -> set[str]:
        """Return the modules that it imports, and that are neither its own nor Python's."""
        own = {part.removesuffix(".py") for source in self.sources for part in source.path.parts}
        imported = {name for source in self.sources for name in source.imports()}
        return imported - own - sys.stdlib_module_names - {"."}

    def _setting(self, path: str, kind: type) -> Any:
        """Return a value of `pyproject.toml`; an empty one if it is missing or of another type."""
        value: Any = self._pyproject
        for key in path.split("."):
            value = value.get(key) if isinstance(value, dict) else None
        return value if isinstance(value, kind) else kind()

    def _declared(self) -> tuple[str | None, list[str]]:
        listed = [*map(str, self._setting("project.dependencies", list))]
        for name, value in self._setting("tool.poetry.dependencies", dict).items():
            extras = value.get("extras") if isinstance(value, dict) else None
            if name != "python":
                listed.append(f"{name}[{','.join(map(str, extras))}]" if extras else name)
        is_locked = any((self.folder / name).is_file() for name in ("uv.lock", "poetry.lock"))
        if not (is_locked and self._pyproject):
            for file in _REQUIREMENTS_FILES:
                if (self.folder / file).is_file():
                    return file, self._lines_of(self.folder / file)
        is_package = self._setting("project", dict) or self._setting("tool.poetry", dict)
        return ("pyproject.toml", listed) if is_package else (None, [])

    @staticmethod
    def _lines_of(first: Path) -> list[str]:
        """Return the lines of a requirements file and of those that it includes."""
        files, lines = [first], []
        for file in files:
            for written in read_text(file).replace("\\\n", " ").splitlines():
                line = re.sub(r"(^|\s)#.*", "", written).strip()
                if (include := _INCLUDE.fullmatch(line)) and len(files) < _INCLUDES_MAX:
                    files.append(file.parent / include[1])
                elif line:
                    lines.append(line)
        return lines

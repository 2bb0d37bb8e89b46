"""Finds the file that declares a project's packages, and what that file lacks."""

import ast
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from zlayer_native.errors import ConfigError
from zlayer_native.model.workload.python_files import PythonWish
from zlayer_native.scaffolding.project import Project, setting
from zlayer_native.scaffolding.sources import Source, texts_in

_NAME = re.compile(r"[A-Za-z0-9][\w.-]*")
_INCLUDE = re.compile(r"(?:-r|--requirement)[\s=]*(\S+)")
_INCLUDES_MAX = 20
_OLD_GUNICORN = re.compile(r"(?i)gunicorn *[=~]= *(19|20)\.")
_PYTHON_WITH_SETUPTOOLS = re.compile(r"3\.(?:[0-9]|10|11)(?:\.[0-9]+)?")
#: Files of tools that workers don't run.
_NOT_FOLLOWED = ("pdm.lock", "pixi.lock", "conda-lock.yml", "environment.yml", "environment.yaml")
#: The packages of well-known modules, for a project that declares none. Other names are never
#: guessed, since anyone may have published a package with a module's name.
_PACKAGE_OF_MODULE = {
    name: name.replace("_", "-")
    for name in (
        *("django", "fastapi", "flask", "gradio", "streamlit", "uvicorn", "gunicorn", "whitenoise"),
        *("flask_cors", "flask_login", "flask_migrate", "flask_sqlalchemy", "flask_wtf", "wtforms"),
        *("click", "itsdangerous", "jinja2", "markupsafe", "werkzeug", "dj_database_url"),
        *("anyio", "pydantic", "pydantic_settings", "starlette", "typing_extensions"),
        *("httpx", "matplotlib", "numpy", "pandas", "plotly", "requests", "sqlalchemy", "sqlmodel"),
    )
} | {"dotenv": "python-dotenv", "rest_framework": "djangorestframework"}


class Packages(NamedTuple):
    """What a project declares.

    Attributes:
        file: the value of `requirements`; None if the project has no such file.
        lock: the lock file beside `file`, if any.
        lines: the requirements in `file`.
    """

    file: PurePosixPath | None = None
    lock: PurePosixPath | None = None
    lines: Sequence[str] = ()

    def has(self, package: str) -> bool:
        """Whether the file names a package."""
        return package in _names(self.lines)


def _names(lines: Iterable[object]) -> list[str]:
    """Return the normalized package names of requirements."""
    matches = (_NAME.match(line) for line in lines if isinstance(line, str))
    return [re.sub(r"[-_.]+", "-", match[0]).lower() for match in matches if match]


def _of_pyproject(project: Project, file: PurePosixPath) -> list[str]:
    declared = project.toml(file)
    lines = [*map(str, setting(declared, "project.dependencies", list))]
    for name, rule in setting(declared, "tool.poetry.dependencies", dict).items():
        # Poetry installs an optional package only as part of an extra.
        if name != "python" and not setting(rule, "optional", bool):
            lines.append(name)
    # Only the build backend knows dynamic dependencies, so the project stands for them.
    is_dynamic = "dependencies" in setting(declared, "project.dynamic", list)
    return [*lines, "."] if is_dynamic else lines


def _of_pipfile(project: Project, file: PurePosixPath) -> list[str]:
    return [*setting(project.toml(file), "packages", dict)]


def _of_pylock(project: Project, file: PurePosixPath) -> list[str]:
    return [setting(item, "name", str) for item in setting(project.toml(file), "packages", list)]


def _of_requirements(project: Project, first: PurePosixPath) -> list[str]:
    files, lines = [first], []
    for file in files:
        for number, written in enumerate(project.text(file).split("\n"), 1):
            line = re.sub(r"(^|\s)#.*", "", written).strip()
            if (include := _INCLUDE.fullmatch(line)) and not re.search(r"://|\$", line):
                included = PurePosixPath(os.path.normpath(file.parent / include[1].strip("\"'")))
                if not project.has(included):
                    raise ConfigError(f"{file}:{number}: there is no file {included}")
                if included not in files and len(files) < _INCLUDES_MAX:
                    files.append(included)
            elif line:
                lines.append(line)
    return lines


class _Format(NamedTuple):
    file: str
    read: Callable[[Project, PurePosixPath], list[str]]
    lock: str = ""


#: The first of these that declares any package counts.
_FORMATS = (
    _Format("pyproject.toml", _of_pyproject, "uv.lock"),
    _Format("pyproject.toml", _of_pyproject, "poetry.lock"),
    _Format("Pipfile", _of_pipfile, "Pipfile.lock"),
    _Format("pylock.toml", _of_pylock),
    *(
        _Format(name, _of_requirements)
        for name in (
            "requirements.txt",
            *(f"requirements{mark}{use}.txt" for use in ("production", "prod") for mark in "/-_"),
            *(f"requirements/{use}.txt" for use in ("requirements", "base", "common", "main")),
            *("Requirements.txt", "requirement.txt", "requirements.in"),
        )
    ),
    _Format("pyproject.toml", _of_pyproject),
    _Format("Pipfile", _of_pipfile),
    _Format("setup.py", lambda *_: ["."]),
)


def folders_around(source: Source | None) -> list[PurePosixPath]:
    """Return the folders that may have a program's project files, the nearest first."""
    return [*source.path.parents] if source else [PurePosixPath()]


def find_packages(project: Project, source: Source | None) -> Packages:
    """Return the declaration that is nearest to a program's file."""
    if declared := next((item for item in _declarations(project, source) if item.lines), None):
        return declared
    file = PurePosixPath("pyproject.toml")  # Without dependencies, it may still have scripts.
    is_project = any(setting(project.toml(file), key, dict) for key in ("project", "tool.poetry"))
    return Packages(file) if is_project else Packages()


def _declarations(project: Project, source: Source | None) -> Iterator[Packages]:
    for folder in folders_around(source):
        for name, read, lock in _FORMATS:
            if project.has(folder / name) and (not lock or project.has(folder / lock)):
                lines = read(project, folder / name)
                yield Packages(folder / name, folder / lock if lock else None, lines)


def missing_packages(packages: Packages, needed: Iterable[str]) -> list[str]:
    """Return those of the needed packages that a project does not declare."""
    return [package for package in dict.fromkeys(needed) if not packages.has(package)]


def old_setuptools(project: Project, packages: Packages, wish: PythonWish | None) -> list[str]:
    """Return a setuptools that still has `pkg_resources`, if the packages may count on that.

    Before Python 3.12, every virtual environment had it. gunicorn imports it before version 21.
    """
    locked = _locked_pins(project, packages)
    pins = [*packages.lines, *(f"{name}{pin}" for name, pin in locked.items())]
    is_expected = any(map(_OLD_GUNICORN.match, pins)) or (
        packages.lines and wish and _PYTHON_WITH_SETUPTOOLS.fullmatch(wish.version)
    )
    return ["setuptools<81"] if is_expected and "setuptools" not in _names(pins) else []


def _locked_pins(project: Project, packages: Packages) -> dict[str, str]:
    """Return the versions in the lock file, such as `==1.0`, by package."""
    if packages.lock is None:
        return {}
    if packages.lock.name == "Pipfile.lock":
        entries = setting(project.json(packages.lock), "default", dict)
        return {name: setting(entry, "version", str) for name, entry in entries.items()}
    locked = setting(project.toml(packages.lock), "package", list)
    return {setting(item, "name", str): f"=={setting(item, 'version', str)}" for item in locked}


def used_dev_packages(
    project: Project, packages: Packages, used: Sequence[Source], known: Sequence[str]
) -> list[str]:
    """Return the development packages that these files use, which workers would leave out.

    An example is `django-debug-toolbar` in `INSTALLED_APPS`. Those in `known` are skipped.
    """
    if packages.file is None or packages.file.name not in ("pyproject.toml", "Pipfile"):
        return []
    declared = project.toml(packages.file)
    groups = [*setting(declared, "dependency-groups", dict).values()]
    groups += setting(declared, "project.optional-dependencies", dict).values()
    for group in setting(declared, "tool.poetry.group", dict).values():
        groups.append(setting(group, "dependencies", dict))
    groups += [
        setting(declared, key, dict) for key in ("dev-packages", "tool.poetry.dev-dependencies")
    ]
    groups += [setting(declared, "tool.uv.dev-dependencies", list)]
    groups += setting(declared, "tool.poetry.extras", dict).values()
    names = _names(item for group in groups if isinstance(group, list | dict) for item in group)
    lists = (node for source in used for node in source.nodes if isinstance(node, ast.List))
    modules = {name for source in used for name in source.imports}
    modules |= {text.partition(".")[0] for node in lists for text in texts_in(node) if "_" in text}
    pins = _locked_pins(project, packages)
    return [
        f"{name}{pins.get(name, '')}"
        for name in dict.fromkeys(names)
        if not (packages.has(name) or name in known)
        and not modules.isdisjoint(
            item.replace("-", "_") for item in (name, name.removeprefix("django-"))
        )
    ]


def imported_packages(project: Project, used: Iterable[Source]) -> tuple[list[str], list[str]]:
    """Return the well-known packages that these files import, and the other foreign modules."""
    own = {part.removesuffix(".py") for source in project.sources for part in source.path.parts}
    imported = {name for source in used for name in source.imports}
    foreign = sorted(imported - own - sys.stdlib_module_names - {"."})
    known = [_PACKAGE_OF_MODULE[name] for name in foreign if name in _PACKAGE_OF_MODULE]
    return known, [name for name in foreign if name not in _PACKAGE_OF_MODULE]


def unused_files(project: Project, source: Source | None, packages: Packages) -> Iterator[str]:
    """Yield a warning for each file of packages that is not followed."""
    instead = f"{packages.lock or packages.file} is used" if packages.file else "export it"
    advice = instead if packages.file else f"{instead} to requirements.txt"
    names = (*_NOT_FOLLOWED, *(item.lock for item in _FORMATS if item.lock), "requirements.txt")
    for path in (folder / name for folder in folders_around(source) for name in names):
        if path not in (packages.file, packages.lock) and not _is_empty(project, path):
            yield f"{path} is not followed: {advice}"


def _is_empty(project: Project, file: PurePosixPath) -> bool:
    """Whether a file is missing, or has nothing but comments."""
    try:
        return not re.search(r"(?m)^\s*[^#\s]", project.text(file))
    except ConfigError:  # It is too large, or not text.
        return False

"""A service's requirements, and the files in its artifact that affect them."""

import contextlib
import hashlib
import json
import os
import re
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from zlayer_native.model.workload.python_files import PythonWish, python_wish
from zlayer_native.model.workload.requirements_file import FILE_BYTES_MAX, lines_of, text_of
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.system.files import presence

PACKAGES = (".whl", ".tar.gz", ".zip")
#: Names of files that stand for the project in their folder.
_PROJECTS = ("pyproject.toml", "setup.py", "setup.cfg", "uv.lock", "poetry.lock")
_PIPENV = ("Pipfile", "Pipfile.lock")
_DECLARED = ("name", "requires-python", "dependencies", "optional-dependencies")
_INCLUDE = re.compile(r"(?:-r|-c|--requirement|--constraint)[\s=]*(\"[^\"]*|'[^']*|\S+)")
#: A path as a requirement, after `name @`, or as the value of an option.
_LOCAL = re.compile(
    r"(?:-e|-f|-i|--editable|--find-links|--index-url|--extra-index-url)[\s=]*(?P<option>\S.*)"
    r"|(?:[\w.\[\], -]+@\s*)?(?P<path>.+)"
)


def hash_of(*parts: object) -> str:
    """Return a cache key for these values."""
    described = json.dumps(parts, sort_keys=True, default=str)
    return hashlib.sha256(described.encode()).hexdigest()[:32]


def file_hash(path: Path) -> str:
    """Return the SHA-256 of a file."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


class Recipe:
    """The requirements of a service. Reads files of `tree`, its unpacked artifact.

    Attributes:
        file: the requirements file, or one of the project's files.
        project: the project's folder in the artifact, if `file` belongs to a project.
        pipfile: the path of the `Pipfile`, if `file` is that file or its lock file.
        listed: the requirements that are listed directly, rather than in a file.
        extra: the requirements that are installed beside the others.
        python_version: the version that the service demands.
        is_exact: false for a spec that is installed as at feature level 4.
        is_strict: false for a version of 0.6.0 or earlier, which has to keep starting. It gets a
            warning where a later version fails.
        lines: `listed` and `extra`, plus the lines of all requirements files.
        texts: the contents of those files, by path.
        hashes: the hashes of those files, and of the packages that they name.
        has_code: folders of the artifact may be installed, so only uv can tell their dependencies.

    Raises:
        Failure: a file is missing, too large, or not text.
    """

    def __init__(self, spec: Mapping[str, Any], tree: Path | None) -> None:
        artifact, wanted = spec.get("artifact") or {}, spec.get("requirements") or {}
        self._tree = tree
        self.file: str | None = wanted.get("file")
        self.project: Path | None = None
        self.pipfile: Path | None = None
        self.listed: list[str] = [*wanted.get("list", ())]
        self.extra: list[str] = [*(spec.get("extra_requirements") or ())]
        self.python_version: str | None = spec.get("python_version")
        self.is_exact = bool(spec.get("exact_requirements") or self.extra or self.python_version)
        self.is_strict = bool(spec.get("strict"))
        self.lines: list[str] = []
        self.texts: dict[str, str] = {}
        self.hashes: dict[str, str] = {}
        self.has_code = False
        if artifact.get("name", "").lower().endswith(".whl"):
            self.listed.append(f"./{artifact['name']}")
        if self.file is not None and Path(self.file).name in _PROJECTS:
            self.read(self.file)
            self.project = Path(self.file).parent
        elif self.file is not None and Path(self.file).name in _PIPENV:
            self._add_pipfile(Path(self.file).with_name("Pipfile"))
        elif self.file is not None:
            self._add_requirements(self.file)
        for line in (*self.listed, *self.extra):
            self._add_line(line, Path())

    def has(self, name: str | Path) -> bool:
        """Return whether the artifact has this file."""
        return (path := self._find_in_tree(name)) is not None and presence.is_file(path)

    def read(self, name: str | Path) -> bytes:
        """Return a file of the artifact."""
        if (path := self._find_in_tree(name)) is None or not presence.is_file(path):
            raise Failure(f"requirements: there is no file {name} in the artifact", "version")
        if path.stat().st_size > FILE_BYTES_MAX:
            raise Failure(f"requirements: {name} has more than {FILE_BYTES_MAX} bytes", "version")
        return path.read_bytes()

    def toml(self, name: str | Path) -> dict[str, Any]:
        """Parse a TOML file. Empty if it is missing, or has an error, which uv will report."""
        with contextlib.suppress(ValueError):
            if self.has(name):
                return tomllib.loads(self.read(name).decode("utf-8-sig"))
        return {}

    def folders(self) -> list[Path]:
        """Return the folder of `file`, and those above it in the artifact."""
        return [*Path(self.file or "-").parents]

    def wished_python(self) -> PythonWish | None:
        """Return the Python version that the artifact's files ask for, if any."""
        return python_wish(self.folders(), lambda path: self.read(path) if self.has(path) else b"")

    def required_python(self) -> list[str]:
        """Return the values of `requires-python` in the nearest `pyproject.toml` and `uv.lock`."""
        folders = self.folders()
        folder = next((item for item in folders if self.has(item / "pyproject.toml")), folders[0])
        tables = [table_of(self.toml(folder / "pyproject.toml"), "project")]
        tables += [self.toml(folder / "uv.lock")] if self.project is not None else []
        ranges = (table.get("requires-python") for table in tables)
        return [*dict.fromkeys(item for item in ranges if isinstance(item, str) and item.strip())]

    def uv_settings(self) -> list[dict[str, Any]]:
        """Return uv's settings in the project's folder and above it, or in the artifact's root."""
        folder = self.project or Path()
        return [
            table
            for level in (folder, *folder.parents)
            for table in (
                self.toml(level / "uv.toml"),
                table_of(self.toml(level / "pyproject.toml"), "tool", "uv"),
            )
        ]

    def variables(self) -> set[str]:
        """Return the names of the variables that the requirements use."""
        return {*re.findall(r"\$\{([A-Z0-9_]+)\}", "\n".join(self.lines))}

    def is_opaque(self) -> bool:
        """Whether the requirements are a `pylock.toml` with paths, which may depend on any file."""
        text = self.texts.get(self.file or "", "")
        return Path(self.file or "").match("pylock*.toml") and bool(re.search(r"\bpath *=", text))

    def described(self) -> list[object]:
        """Return what the artifact's files say about packages, without the project's code."""
        parts: list[object] = [self.file, self.listed, self.hashes, self.uv_settings()]
        if self.project is not None or self.has_code:
            folder = self.project or Path()
            declared = self.toml(folder / "pyproject.toml")
            parts += [table_of(declared, "project").get(key) for key in _DECLARED]
            parts += [table_of(declared, "tool", "poetry", "dependencies")]
            parts += map(self.read, filter(self.has, (folder / "setup.cfg", folder / "setup.py")))
        newer: list[object] = [self.extra, self.python_version]
        if self.project is None:  # A project's interpreter is chosen again for each artifact.
            newer += [self.wished_python(), self.required_python()]
        if self.is_strict:
            newer.append("strict")
        # Without any of these, an environment keeps the key that 0.5.0 gave it.
        return parts + newer if any(newer) else parts

    def _add_pipfile(self, pipfile: Path) -> None:
        self.pipfile, self.is_exact = pipfile, True
        text = self.read(pipfile).decode(errors="replace")
        self.lines += re.findall(r"\$\{\w+\}", text)  # Such as the password of an index.
        self.has_code = bool(re.search(r"\b(?:path|file) *=", text))
        for path in (pipfile, pipfile.with_name("Pipfile.lock")):
            self._add_path(path)

    def _add_requirements(self, name: str) -> None:
        if (name := os.path.normpath(name)) not in self.texts:
            try:
                self.texts[name] = text_of(self.read(name), name)
            except ValueError as error:
                raise Failure(f"requirements: {error}", "version") from None
            self._add_path(name)
            for line in lines_of(self.texts[name]):
                self._add_line(line, Path(name).parent)

    def _add_line(self, line: str, folder: Path) -> None:
        self.lines.append(line)
        if match := _INCLUDE.match(line):
            # An include that is a URL, or a file on the worker, is left to uv.
            if self.has(name := str(folder / match[1].strip("\"'"))):
                self._add_requirements(name)
        elif "${" in line and ("file:" in line or "://" not in line):
            self.has_code = True
        elif match := _LOCAL.match(line):
            named = re.split(r"\s-|[;\[#]", match["option"] or match["path"])[0].strip("\"' ")
            name = unquote(named.removeprefix("file:"))
            is_path = name.startswith(".") or "/" in name or name.endswith(PACKAGES)
            if "://" not in named and (is_path or match["option"]):
                for base in dict.fromkeys((Path(), folder)):
                    self._add_path(base / name, is_links=line.startswith(("-f", "--find")))

    def _add_path(self, name: str | Path, *, is_links: bool = False) -> None:
        if (path := self._find_in_tree(name)) is None:
            return
        if presence.is_file(path):
            self.hashes[os.path.normpath(name)] = file_hash(path)
        elif is_links:
            for file in path.iterdir():
                if file.name.endswith(PACKAGES) and presence.is_file(file):
                    self._add_path(f"{name}/{file.name}")
        else:
            self.has_code = True

    def _find_in_tree(self, name: str | Path) -> Path | None:
        name = os.path.normpath(name)
        if self._tree is None or name.startswith("/") or name.split("/")[0] == "..":
            return None
        path = self._tree / name
        return path if os.path.exists(path) else None  # noqa: PTH110 - False for any invalid name


def table_of(document: object, *keys: str) -> dict[str, Any]:
    """Return a table of a TOML document; empty if it is missing or not a table."""
    for key in keys:
        document = document.get(key) if isinstance(document, dict) else None
    return document if isinstance(document, dict) else {}

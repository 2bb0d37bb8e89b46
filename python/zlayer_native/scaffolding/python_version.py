"""Chooses a project's Python from the version that its own files name."""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from zlayer_native.model.workload.python_files import PythonWish, python_wishes
from zlayer_native.scaffolding.project import Project, setting
from zlayer_native.system.files.decoding import decode_text

_RELEASE = r"([23])\.([0-9]{1,2})\b"
_IMAGE = rf"\S*python[:-]?{_RELEASE}"
_FROM = rf"(?i:FROM) +(?:--\S+ +)*{_IMAGE}"
#: The files that name a version for another tool, and the line that does so. Workers ignore them.
_LINES_OF_FILES = {
    **dict.fromkeys(("Dockerfile", "Containerfile", "Dockerfile.prod", "docker/Dockerfile"), _FROM),
    **dict.fromkeys(
        ("compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"),
        rf"image: *{_IMAGE}",
    ),
    ".tool-versions": rf"python +{_RELEASE}",
    **dict.fromkeys(("mise.toml", ".mise.toml"), rf"python *= *[\[\"']+{_RELEASE}"),
    **dict.fromkeys(("environment.yml", "environment.yaml"), rf"- *python *==? *{_RELEASE}"),
    "app.yaml": r"runtime: *python([23])([0-9]{1,2})\b",
}
_BUILD_ARGUMENT = re.compile(r"""(?im)^ *ARG +(\w+)=["']?([\w.:/-]+)""")
_VARIABLE = re.compile(r"\$\{(\w+)(?::?-([^}]*))?\}|\$(\w+)")
#: What a worker can look for. Any other text in `.python-version` names a pyenv environment.
_INTERPRETER = re.compile(r"system$|[0-9]|c?python|pypy|graalpy")
_BOUND = re.compile(r"(>=?|<=?|~=?|\^|==|!=|) *3\.([0-9]+)(\.[0-9]+)?")
#: The oldest release that `uv python install` offers.
_OLDEST_OBTAINABLE = (3, 8)
#: The first release without `distutils` and `imp`, which few older packages survive.
_FIRST_BREAKING = "3.12"


class PythonChoice(NamedTuple):
    """The Python of a project.

    Attributes:
        wish: the version that the project names, if any.
        version: the value of `python_version`; None if workers choose correctly without that key,
            which would hide later edits of a file such as `.python-version`.
        warnings: what will probably go wrong.
    """

    wish: PythonWish | None = None
    version: str | None = None
    warnings: Sequence[str] = ()


def choose_python(
    project: Project, folders: Sequence[PurePosixPath], requirements: PurePosixPath | None
) -> PythonChoice:
    """Choose the Python for a program in the first of `folders`, with this file of packages."""
    worker_folders = [*Path(requirements or "-").parents]
    followed = [*python_wishes(worker_folders, project.content)]
    declared_range = _declared_range(project, folders)
    others = [*python_wishes([*map(Path, folders)], project.content), *_named(project, folders)]
    candidates = [wish for wish in followed if _INTERPRETER.match(wish.version)]
    candidates += [wish for wish in others if _allows(declared_range, wish)]
    if not candidates and not followed:
        return PythonChoice()
    if not candidates:
        lowest = re.search(_RELEASE, declared_range)
        warning = f"{followed[0].file} names no Python version, so `python_version` overrides it"
        return PythonChoice(None, f">={lowest[0] if lowest else 3}", [warning])
    wish = candidates[0]
    warnings = [
        f"{_described(project, other)} is not followed: {_described(project, wish)} is used"
        for other in followed
        if other.version.split(".")[:2] != wish.version.split(".")[:2]
    ]
    release = _release(wish)
    if release and release < _OLDEST_OBTAINABLE:
        # A worker takes its own Python if that is in the range, and otherwise its oldest one.
        version = f">=3.{release[1] if release[0] == 3 else 0},<{_FIRST_BREAKING}"
        warnings.append(
            f"Python {wish.version} of {wish.file} is hard to obtain, so `python_version` accepts"
            f" any version before {_FIRST_BREAKING}"
        )
        return PythonChoice(wish, version, warnings)
    if followed[:1] == [wish]:
        return PythonChoice(wish, None, warnings)
    # A node rarely has the same patch release, and packages don't depend on it.
    return PythonChoice(wish, release and f"{release[0]}.{release[1]}", warnings)


def _release(wish: PythonWish) -> tuple[int, int] | None:
    """Return the major and minor version of CPython that a file names."""
    match = re.match(_RELEASE, wish.version)
    return (int(match[1]), int(match[2])) if match else None


def _named(project: Project, folders: Sequence[PurePosixPath]) -> Iterator[PythonWish]:
    """Yield the versions in the files of other tools, the nearest first."""
    for folder in folders:
        for name, line in _LINES_OF_FILES.items():
            text = decode_text(project.content(folder / name), "replace")
            # The last stage of a Dockerfile is the one that runs.
            if versions := re.findall(rf"(?m)^ *{line}", _with_defaults(text)):
                yield PythonWish(str(folder / name), ".".join(versions[-1]))


def _with_defaults(text: str) -> str:
    """Replace the variables of a Dockerfile or a Compose file by their default values."""
    defaults = dict(_BUILD_ARGUMENT.findall(text))
    return _VARIABLE.sub(lambda use: defaults.get(use[1] or use[3]) or use[2] or "", text)


def _declared_range(project: Project, folders: Sequence[PurePosixPath]) -> str:
    """Return the range of versions in the nearest `pyproject.toml`."""
    files = (folder / "pyproject.toml" for folder in folders)
    declared = project.toml(next(filter(project.has, files), "pyproject.toml"))
    keys = ("project.requires-python", "tool.poetry.dependencies.python")
    return next(filter(None, (setting(declared, key, str) for key in keys)), "")


def _allows(declared_range: str, wish: PythonWish) -> bool:
    """Whether a range of pip or Poetry includes some patch release of a version."""
    if (release := _release(wish)) is None:
        return False
    return any(
        all(_meets(release, *bound) for bound in _BOUND.findall(alternative))
        for alternative in declared_range.split("||")
    )


def _meets(release: tuple[int, int], operator: str, minor: str, patch: str) -> bool:
    bound = (3, int(minor))
    match operator:
        case "<":
            return release < bound or (release == bound and patch not in ("", ".0"))
        case "<=":
            return release <= bound
        case "!=":
            return release != bound or bool(patch)
        case ">" | ">=" | "^":
            return release >= bound
        case "~=" if not patch:
            return release >= bound
    return release == bound


def _described(project: Project, wish: PythonWish) -> str:
    before, found, _ = project.content(wish.file).partition(wish.version.encode())
    line = before.count(b"\n") + 1 if found else 1
    return f"Python {wish.version} of {wish.file}:{line}"

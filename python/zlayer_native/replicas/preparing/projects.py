"""Has the tool of a project's lock file read that file. Runs in the helper process."""

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native.model.workload.requirements_file import lines_of
from zlayer_native.replicas.preparing.failure import Blame, Failure
from zlayer_native.replicas.preparing.installation import Installation
from zlayer_native.replicas.preparing.interpreters import choose_python
from zlayer_native.replicas.preparing.recipe import table_of
from zlayer_native.replicas.preparing.resolution import Exported, Locked, Unlocked

_POETRY = ("--from=poetry>=2.1,<3", "--with=poetry-plugin-export>=1.9,<2")
_PIPENV = "--from=pipenv>=2026.2"
#: The index that `pipenv` writes into every new Pipfile. A worker's own index replaces it.
_DEFAULT_INDEX = re.compile(r"-i https://pypi\.(?:python\.)?org/simple/?")
_PDM_EXPORT = "run `pdm export -o requirements.txt`, and name that file in `requirements`"
#: Lock files that uv does not read for a project, each with the way to follow it.
_OTHER_LOCKS = {
    "pdm.lock": _PDM_EXPORT,
    "Pipfile.lock": "set `requirements: Pipfile`",
    "pylock.toml": "set `requirements: pylock.toml`",
}
#: Tools whose indexes uv does not read: the key in their table, and the way to follow it.
_OTHER_INDEXES = {
    "poetry": ("source", "run `poetry lock`"),
    "pdm": ("source", _PDM_EXPORT),
    "rye": ("sources", "name requirements.lock in `requirements`"),
}
_IGNORED = "is not followed, so a public package could replace a private one"
#: Prints a Poetry version range, such as `^3.12`, in PEP 440 syntax.
_RANGE = (
    "import sys; from poetry.core.constraints.version import parse_constraint as parse;"
    " print(parse(sys.argv[1]))"
)


def open_project(
    installation: Installation, folder: Path
) -> tuple[Locked | Unlocked, str, str | None]:
    """Return a project's resolver, its interpreter, and the requirement that installs it."""
    recipe, source = installation.recipe, installation.source / folder
    declared = recipe.toml(folder / "pyproject.toml")
    root = folder
    if "project" in declared and any(recipe.has(parent / "uv.lock") for parent in folder.parents):
        workspace = installation.uv.run("workspace", "dir", workdir=source, silent=True).strip()
        root = Path(os.path.relpath(workspace, installation.source))
    wants_poetry = Path(recipe.file or "").name == "poetry.lock"
    if recipe.has(root / "uv.lock") and not wants_poetry:
        editable = "-e ." if root == folder else f"-e ./{folder.relative_to(root)}"
        return Locked(installation, root, folder), choose_python(installation), editable
    tool = table_of(declared, "tool")
    has_build = any(recipe.has(folder / name) for name in ("setup.py", "setup.cfg"))
    has_build |= "build-system" in declared or "scripts" in table_of(declared, "project")
    is_package = table_of(tool, "uv").get(
        "package", table_of(tool, "poetry").get("package-mode", has_build)
    )
    project_line = f"-e {source.as_uri()}" if is_package else None
    if recipe.has(folder / "poetry.lock"):
        return (*_open_poetry_project(installation, folder), project_line)
    for lock, fix in _OTHER_LOCKS.items():
        if recipe.has(folder / lock):
            _refuse(installation, f"{lock} is not followed: {fix}, or list it in .zlayerignore")
    for name, (key, fix) in _OTHER_INDEXES.items():
        sources = table_of(tool, name).get(key)
        if any("url" in table_of(item) for item in (sources if isinstance(sources, list) else ())):
            _refuse(installation, f"without a lock file, tool.{name}.{key} {_IGNORED}: {fix}")
    installation.uv.workdir = source
    file = Path(recipe.file or "").name
    return (
        Unlocked(installation, [file], [*map(installation.for_uv, recipe.extra)]),
        choose_python(installation),
        project_line,
    )


def _refuse(installation: Installation, reason: str) -> None:
    if installation.recipe.is_strict:
        raise Failure(reason, "version")
    installation.warnings.append(reason)


def _open_poetry_project(installation: Installation, folder: Path) -> tuple[Unlocked, str]:
    """Have Poetry read its lock file, and refuse one that is out of date."""
    tool = ["tool", "run", f"--python={installation.order['python']}", *_POETRY]
    tool += installation.translated.index_arguments
    lock = installation.recipe.toml(folder / "poetry.lock")
    versions = str(table_of(lock, "metadata").get("python-versions", "*"))
    try:
        ranges = installation.uv.run_cached(
            *tool, "python", "-c", _RANGE, versions, workdir=installation.scratch
        )
    except Failure as failure:
        message = "poetry.lock needs Poetry from the worker's index, or `poetry export` to a file"
        blame = "unsupported" if failure.blame == "version" else failure.blame
        raise Failure(f"{message}. {failure}", blame) from None
    python = choose_python(installation, [part.strip() for part in ranges.split("||")])
    export = ("poetry", f"--project={installation.source / folder}", "export", "--with-credentials")
    variables = {**installation.uv.variables, "POETRY_VIRTUALENVS_CREATE": "false"}
    variables |= {"POETRY_KEYRING_ENABLED": "false"}
    try:
        text = installation.uv.run_cached(
            *tool, *export, workdir=installation.scratch, variables=variables
        )
    except Failure as failure:
        raise Failure(f"poetry: {str(failure).removeprefix('uv: ')}", failure.blame) from None
    lines = lines_of(installation.for_uv(text))
    installation.follow_pip(lines)
    return Exported(installation, lines), python


def open_pipfile(installation: Installation, pipfile: Path) -> Unlocked:
    """Have Pipenv read its files, and refuse a lock file that is out of date."""
    tool = ["tool", "run", f"--python={installation.order['python']}", _PIPENV]
    tool += (*installation.translated.index_arguments, "pipenv")
    variables = {
        **installation.uv.variables,
        "PIPENV_PIPFILE": str(installation.source / pipfile),
        "PIPENV_DONT_LOAD_ENV": "1",
    }

    def pipenv(*arguments: str, if_failed: str, blame: Blame = "version") -> str:
        try:
            return installation.uv.run_cached(
                *tool, *arguments, workdir=installation.scratch, variables=variables
            )
        except Failure as failure:
            cause = blame if failure.blame == "version" else failure.blame
            raise Failure(f"{if_failed}. {str(failure).removeprefix('uv: ')}", cause) from None

    missing = "a Pipfile needs Pipenv from the worker's index, or `pipenv requirements` in a file"
    pipenv("--version", if_failed=missing, blame="unsupported")
    lock = pipfile.with_name("Pipfile.lock")
    if is_locked := installation.recipe.has(lock):
        pipenv("verify", if_failed=f"{lock} is out of date or invalid: run `pipenv lock`")
    option = "--hash" if is_locked else "--no-lock"
    text = pipenv("requirements", option, if_failed=f"Pipenv can't read {pipfile}")
    lines = [
        line for line in lines_of(installation.for_uv(text)) if not _DEFAULT_INDEX.fullmatch(line)
    ]
    if not is_locked and _names_later_source(installation.recipe.toml(pipfile)):
        reason = f"without a lock file, the `index` of a package in {pipfile} {_IGNORED}"
        _refuse(installation, f"{reason}: run `pipenv lock`")
    elif not is_locked and installation.recipe.is_strict:  # Pipenv uses only the first source.
        lines = [line for line in lines if not line.startswith("--extra-index-url")]
    installation.follow_pip(lines)
    installation.uv.workdir = installation.source / pipfile.parent
    if is_locked:
        return Exported(installation, lines)
    return Unlocked(
        installation, [], [*lines, *map(installation.for_uv, installation.recipe.extra)]
    )


def _names_later_source(pipfile: Mapping[str, Any]) -> bool:
    """Whether a package is to come from another source than the first."""
    sources = pipfile.get("source")
    first = table_of(sources[0]).get("name") if isinstance(sources, list) and sources else "pypi"
    packages = map(table_of, table_of(pipfile, "packages").values())
    return any(package.get("index", first) != first for package in packages)

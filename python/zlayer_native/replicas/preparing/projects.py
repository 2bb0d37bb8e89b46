"""Finds a project's interpreter and lock file. Runs in the helper process."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from zlayer_native.model.workload.requirements_file import lines_of
from zlayer_native.replicas.preparing import trees
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.installation import Installation
from zlayer_native.replicas.preparing.recipe import table_of
from zlayer_native.replicas.preparing.resolution import Locked, Unlocked

_POETRY = ("--from=poetry>=2.1,<3", "--with=poetry-plugin-export>=1.9,<2")
#: Prints a Poetry version range, such as `^3.12`, in PEP 440 syntax.
_RANGE = (
    "import sys; from poetry.core.constraints.version import parse_constraint as parse;"
    " print(parse(sys.argv[1]))"
)


def open_project(at: Installation, folder: Path) -> tuple[Locked | Unlocked, str, str | None]:
    """Return a project's resolver, its interpreter, and the requirement that installs it."""
    recipe, source = at.recipe, at.source / folder
    declared = recipe.toml(folder / "pyproject.toml")
    root = folder
    if "project" in declared and any(recipe.has(one / "uv.lock") for one in folder.parents):
        found = at.uv.run("workspace", "dir", workdir=source, silent=True).strip()
        root = Path(os.path.relpath(found, at.source))
    is_asked = Path(recipe.file or "").name == "poetry.lock"
    if recipe.has(root / "uv.lock") and not is_asked:
        itself = "-e ." if root == folder else f"-e ./{folder.relative_to(root)}"
        return Locked(at, root, folder), _find_python(at, source), itself
    tool = table_of(declared, "tool")
    has_build = any(recipe.has(folder / name) for name in ("setup.py", "setup.cfg"))
    has_build |= "build-system" in declared or "scripts" in table_of(declared, "project")
    is_package = table_of(tool, "uv").get(
        "package", table_of(tool, "poetry").get("package-mode", has_build)
    )
    own = f"-e {source.as_uri()}" if is_package else None
    if recipe.has(folder / "poetry.lock"):
        return (*_of_poetry(at, folder), own)
    for other in ("pdm.lock", "Pipfile.lock", "pylock.toml"):
        if recipe.has(folder / other):
            at.warnings.append(f"{other} is not followed: export it to a requirements file")
    at.uv.workdir = source
    file = Path(recipe.file or "").name
    return Unlocked(at, [file], ()), _find_python(at, source), own


def _of_poetry(at: Installation, folder: Path) -> tuple[Unlocked, str]:
    """Have Poetry read its lock file, and refuse one that is out of date."""
    tool = ["tool", "run", f"--python={at.order['python']}", *_POETRY]
    tool += at.translated.index_arguments
    lock = at.recipe.toml(folder / "poetry.lock")
    versions = str(table_of(lock, "metadata").get("python-versions", "*"))
    try:
        ranges = at.uv.run_cached(*tool, "python", "-c", _RANGE, versions, workdir=at.scratch)
    except Failure as failure:
        told = "poetry.lock needs Poetry from the worker's index, or `poetry export` to a file"
        blame = "unsupported" if failure.blame == "version" else failure.blame
        raise Failure(f"{told}. {failure}", blame) from None
    python = _find_python(at, at.source / folder, [one.strip() for one in ranges.split("||")])
    export = ("poetry", f"--project={at.source / folder}", "export", "--with-credentials")
    variables = {**at.uv.variables, "POETRY_VIRTUALENVS_CREATE": "false"}
    variables |= {"POETRY_KEYRING_ENABLED": "false"}
    try:
        text = at.uv.run_cached(*tool, *export, workdir=at.scratch, variables=variables)
    except Failure as failure:
        raise Failure(f"poetry: {str(failure).removeprefix('uv: ')}", failure.blame) from None
    lines = lines_of(at.for_uv(text))
    at.follow_pip(lines)
    return Unlocked(at, [], lines, ["--no-deps"]), python


def _find_python(at: Installation, project: Path, ranges: Sequence[str] = ("*",)) -> str:
    """Return the worker's interpreter if the project accepts it, or another one on its `PATH`."""
    find = ("python", "find", "--system")
    own = at.uv.run(*find, at.order["python"], workdir=at.scratch, blame="unsupported").strip()
    first = at.scratch / "bin"
    with trees.as_user(at.order["ids"]):
        first.mkdir()
        (first / "python3").symlink_to(own)
    variables = {**at.uv.variables, "UV_PYTHON_PREFERENCE": "only-system", "PATH": str(first)}
    if not os.environ.get("UV_PYTHON"):
        variables["PATH"] += f":{os.environ.get('PATH', os.defpath)}"
        variables["UV_PYTHON_PREFERENCE"] = "system"
    requests = [[] if one == "*" else [one] for one in ranges]
    # Without settings, uv respects only `requires-python`, and not `.python-version`.
    fallback = [["--no-config"]] if requests == [[]] else []
    for arguments in (*requests, *fallback):
        # Shims such as pyenv's follow the `.python-version` in the project's folder, and fail there
        # if they lack that version. Outside that folder, they let uv continue its search.
        found = at.uv.attempt(*find, *arguments, variables=variables, workdir=project)
        outside = (*find, f"--project={project}", *arguments)
        try:
            found = found or at.uv.run(
                *outside, variables=variables, workdir=at.scratch, silent=True
            )
        except Failure as failure:
            if "No interpreter found" not in str(failure):
                raise
            wanted = str(failure).partition(" for ")[2].partition(" in ")[0]
            continue
        python = Path(found.strip()).resolve()
        if arguments == ["--no-config"]:
            at.warnings.append(f".python-version asks for {wanted}; this node uses {python}")
        return str(python)
    has = at.uv.run(*find, "--show-version", own, workdir=at.scratch).strip()
    told = f"the project needs {wanted}, and this node has {has}: put one on the worker's PATH"
    raise Failure(told, "unsupported")

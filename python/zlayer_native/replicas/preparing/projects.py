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
        return Locked(installation, root, folder), _find_python(installation, source), editable
    tool = table_of(declared, "tool")
    has_build = any(recipe.has(folder / name) for name in ("setup.py", "setup.cfg"))
    has_build |= "build-system" in declared or "scripts" in table_of(declared, "project")
    is_package = table_of(tool, "uv").get(
        "package", table_of(tool, "poetry").get("package-mode", has_build)
    )
    project_line = f"-e {source.as_uri()}" if is_package else None
    if recipe.has(folder / "poetry.lock"):
        return (*_open_poetry_project(installation, folder), project_line)
    for other in ("pdm.lock", "Pipfile.lock", "pylock.toml"):
        if recipe.has(folder / other):
            installation.warnings.append(
                f"{other} is not followed: export it to a requirements file"
            )
    installation.uv.workdir = source
    file = Path(recipe.file or "").name
    return Unlocked(installation, [file], ()), _find_python(installation, source), project_line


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
    python = _find_python(
        installation, installation.source / folder, [part.strip() for part in ranges.split("||")]
    )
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
    return Unlocked(installation, [], lines, ["--no-deps"]), python


def _find_python(installation: Installation, project: Path, ranges: Sequence[str] = ("*",)) -> str:
    """Return the worker's interpreter if the project accepts it, or another one on its `PATH`."""
    find = ("python", "find", "--system")
    worker_python = installation.uv.run(
        *find, installation.order["python"], workdir=installation.scratch, blame="unsupported"
    ).strip()
    bin_folder = installation.scratch / "bin"
    with trees.as_user(installation.order["ids"]):
        bin_folder.mkdir()
        (bin_folder / "python3").symlink_to(worker_python)
    variables = {
        **installation.uv.variables,
        "UV_PYTHON_PREFERENCE": "only-system",
        "PATH": str(bin_folder),
    }
    if not os.environ.get("UV_PYTHON"):
        variables["PATH"] += f":{os.environ.get('PATH', os.defpath)}"
        variables["UV_PYTHON_PREFERENCE"] = "system"
    requests = [[] if spec == "*" else [spec] for spec in ranges]
    # Without settings, uv respects only `requires-python`, and not `.python-version`.
    fallback = [["--no-config"]] if requests == [[]] else []
    for arguments in (*requests, *fallback):
        # Shims such as pyenv's follow the `.python-version` in the project's folder, and fail there
        # if they lack that version. Outside that folder, they let uv continue its search.
        path = installation.uv.attempt(*find, *arguments, variables=variables, workdir=project)
        outside = (*find, f"--project={project}", *arguments)
        try:
            path = path or installation.uv.run(
                *outside, variables=variables, workdir=installation.scratch, silent=True
            )
        except Failure as failure:
            if "No interpreter found" not in str(failure):
                raise
            wanted = str(failure).partition(" for ")[2].partition(" in ")[0]
            continue
        python = Path(path.strip()).resolve()
        if arguments == ["--no-config"]:
            installation.warnings.append(
                f".python-version asks for {wanted}; this node uses {python}"
            )
        return str(python)
    version = installation.uv.run(
        *find, "--show-version", worker_python, workdir=installation.scratch
    ).strip()
    message = (
        f"the project needs {wanted}, and this node has {version}: put one on the worker's PATH"
    )
    raise Failure(message, "unsupported")

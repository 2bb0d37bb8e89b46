"""Installs the requirements of stored versions without `exact_requirements` (feature level 4).

Such a version keeps its packages and its cache key: its lock file is not checked, the project
itself is not installed, and five of pip's settings apply unless uv has its own.
"""

import hashlib
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.replicas.preparing.installation import Installation, Order
from zlayer_native.replicas.preparing.pip_options import find_links
from zlayer_native.replicas.preparing.recipe import Recipe, hash_of
from zlayer_native.system.files import presence

#: Matches a project or lock file whose dependencies aren't determined by the file alone.
_NOT_SELF_CONTAINED = re.compile(
    rb"\b(?:path|directory|workspace)\s*=|\beditable\s*=\s*\"(?!\.\")|file:|\bfind-links\b"
    rb"|\bdynamic\s*=\s*\[[^\]]*[\"']dependencies|\[tool\.uv\.workspace"
)
_PIP_TO_UV = {"index-url": "UV_DEFAULT_INDEX", "extra-index-url": "UV_INDEX"}
_PIP_TO_UV |= {"trusted-host": "UV_INSECURE_HOST", "find-links": "UV_FIND_LINKS"}
_INDEX_VARIABLES = {"UV_DEFAULT_INDEX", "UV_INDEX", "UV_INDEX_URL", "UV_EXTRA_INDEX_URL"}
_INDEX_VARIABLES |= {"UV_FIND_LINKS", "UV_OFFLINE", "UV_NO_CONFIG"}
_NOTE = (
    "note: this version was applied before all nodes were upgraded, so its lock file is not checked"
    " and the project itself is not installed\n"
)


def key_of(spec: Mapping[str, Any], recipe: Recipe, context: object) -> str:
    """Return the key of the environment."""
    files = _project_files(recipe)
    hashes = {name: hashlib.sha256(data).hexdigest() for name, data in files.items()}
    if recipe.file and recipe.project is not None:
        hashes[recipe.file] = hashlib.sha256(recipe.read(recipe.file)).hexdigest()
    artifact_hash = (spec.get("artifact") or {}).get("sha256") if _builds(recipe) else None
    return hash_of(context, recipe.file, recipe.listed, recipe.hashes | hashes, artifact_hash)


def install(order: Order, recipe: Recipe, output: Callable[[str], None]) -> None:
    """Create the environment. A copy of the artifact stays beside it, for editable packages."""
    installation = Installation(
        order, recipe, Path(order["target" if _builds(recipe) else "scratch"]), output
    )
    variables = installation.settings.variables
    has_config = ".config/uv/uv.toml" in installation.settings.files or presence.exists(
        Path("/etc/uv/uv.toml")
    )
    if not has_config and _INDEX_VARIABLES.isdisjoint(variables):
        pip = {
            **installation.settings.pip,
            "find-links": ",".join(find_links(installation.settings.pip)),
        }
        variables = {name: pip[key] for key, name in _PIP_TO_UV.items() if pip.get(key)} | variables
    installation.use(variables)
    python = f"--python={installation.make_venv(order['python'])}/bin/python"
    file = recipe.file
    if recipe.project is not None:
        output(_NOTE)
    if lock := _lock_file(recipe):
        file = str(installation.scratch / "requirements.txt")
        installation.uv.workdir = (installation.source / lock).parent
        export = ("export", "--quiet", "--frozen", "--no-dev", "--no-emit-project", python)
        installation.uv.run(*export, f"--output-file={file}")
    if file or recipe.listed:
        files = [f"--requirements={file}"] if file else []
        installation.uv.run("pip", "install", python, *files, "--", *recipe.listed)


def _lock_file(recipe: Recipe) -> str | None:
    file = Path(recipe.file or "-")
    lock = str(file.with_name("uv.lock"))
    return lock if file.name == "pyproject.toml" and recipe.has(lock) else None


def _project_files(recipe: Recipe) -> dict[str, bytes]:
    names = [recipe.file] if Path(recipe.file or "").name == "pyproject.toml" else []
    files = {name: recipe.read(name) for name in (*names, _lock_file(recipe)) if name}
    for name in filter(recipe.has, ("uv.toml", "pyproject.toml")):
        if name == "uv.toml" or b"[tool.uv" in recipe.read(name):
            files[name] = recipe.read(name)
    return files


def _builds(recipe: Recipe) -> bool:
    return recipe.has_code or any(map(_NOT_SELF_CONTAINED.search, _project_files(recipe).values()))

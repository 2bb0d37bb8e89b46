"""Installs as release a44bb0f0 did, for versions without `exact_requirements`.

This keeps their packages and cache keys unchanged: a lock file is not checked, the project itself
is not installed, and five of pip's settings apply unless uv has its own.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.replicas.preparing.installation import Installation, Order
from zlayer_native.replicas.preparing.pip_options import find_links
from zlayer_native.replicas.preparing.recipe import Recipe, hash_of

#: Matches a project or lock file whose dependencies aren't determined by the file alone.
_NOT_SELF_CONTAINED = re.compile(
    rb"\b(?:path|directory|workspace)\s*=|\beditable\s*=\s*\"(?!\.\")|file:|\bfind-links\b"
    rb"|\bdynamic\s*=\s*\[[^\]]*[\"']dependencies|\[tool\.uv\.workspace"
)
_OF_PIP = {"index-url": "UV_DEFAULT_INDEX", "extra-index-url": "UV_INDEX"}
_OF_PIP |= {"trusted-host": "UV_INSECURE_HOST", "find-links": "UV_FIND_LINKS"}
_CHOOSE_INDEX = {"UV_DEFAULT_INDEX", "UV_INDEX", "UV_INDEX_URL", "UV_EXTRA_INDEX_URL"}
_CHOOSE_INDEX |= {"UV_FIND_LINKS", "UV_OFFLINE", "UV_NO_CONFIG"}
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
    whole = (spec.get("artifact") or {}).get("sha256") if _builds(recipe) else None
    return hash_of(context, recipe.file, recipe.listed, recipe.hashes | hashes, whole)


def install(order: Order, recipe: Recipe, output: Callable[[str], None]) -> None:
    """Create the environment. A copy of the artifact stays beside it, for editable packages."""
    at = Installation(
        order, recipe, Path(order["target" if _builds(recipe) else "scratch"]), output
    )
    variables = at.settings.variables
    has_config = ".config/uv/uv.toml" in at.settings.files or Path("/etc/uv/uv.toml").exists()
    if not has_config and _CHOOSE_INDEX.isdisjoint(variables):
        pip = {**at.settings.pip, "find-links": ",".join(find_links(at.settings.pip))}
        variables = {name: pip[key] for key, name in _OF_PIP.items() if pip.get(key)} | variables
    at.use(variables)
    python = f"--python={at.make_venv(order['python'])}/bin/python"
    file = recipe.file
    if recipe.project is not None:
        output(_NOTE)
    if lock := _lock_of(recipe):
        file = str(at.scratch / "requirements.txt")
        at.uv.workdir = (at.source / lock).parent
        export = ("export", "--quiet", "--frozen", "--no-dev", "--no-emit-project", python)
        at.uv.run(*export, f"--output-file={file}")
    if file or recipe.listed:
        files = [f"--requirements={file}"] if file else []
        at.uv.run("pip", "install", python, *files, "--", *recipe.listed)


def _lock_of(recipe: Recipe) -> str | None:
    file = Path(recipe.file or "-")
    lock = str(file.with_name("uv.lock"))
    return lock if file.name == "pyproject.toml" and recipe.has(lock) else None


def _project_files(recipe: Recipe) -> dict[str, bytes]:
    names = [recipe.file] if Path(recipe.file or "").name == "pyproject.toml" else []
    files = {name: recipe.read(name) for name in (*names, _lock_of(recipe)) if name}
    for name in filter(recipe.has, ("uv.toml", "pyproject.toml")):
        if name == "uv.toml" or b"[tool.uv" in recipe.read(name):
            files[name] = recipe.read(name)
    return files


def _builds(recipe: Recipe) -> bool:
    return recipe.has_code or any(map(_NOT_SELF_CONTAINED.search, _project_files(recipe).values()))

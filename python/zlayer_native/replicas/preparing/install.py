"""Installs requirements in two layers. Runs in the helper process.

    TARGET/venv    the packages from elsewhere, shared by all versions that need the same ones
    CODE/source    the artifact after its own packages were built
    CODE/packages  those packages; a `.pth` file in the environment adds a replica's copy of them

This way, a change to the code doesn't change the environment.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import NotRequired, TypedDict

from zlayer_native.replicas.preparing import compat, trees
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.index_settings import without_credentials
from zlayer_native.replicas.preparing.installation import Installation, Order
from zlayer_native.replicas.preparing.projects import open_project
from zlayer_native.replicas.preparing.recipe import PACKAGES, Recipe, file_hash, hash_of
from zlayer_native.replicas.preparing.resolution import Unlocked
from zlayer_native.replicas.preparing.uv_errors import MissingTool

_PTH = (
    "import os, site; (folder := os.environ.get('REPLICA_PACKAGES'))"
    " and site.addsitedir(os.path.join(folder, {!r}))\n"
)


class Environment(TypedDict):
    """The cache's notes on an environment, which excludes the artifact's own packages."""

    folder: str
    #: Hash of its packages.
    digest: str
    #: The packages that are pinned to a version.
    pins: list[str]
    #: The requirements that it excludes.
    folders: list[str]


class Installed(TypedDict):
    """The result of an installation."""

    #: Size of `target`.
    bytes: int
    warnings: list[str]
    #: With `code`: its size, whether it has packages, and the environment, which may be a known
    #: one.
    code_bytes: NotRequired[int]
    has_packages: NotRequired[bool]
    environment: NotRequired[Environment]


def install(order: Order, known: list[Environment], output: Callable[[str], None]) -> Installed:
    """Install into `target` and, if the order has it, `code`.

    Args:
        order: what to install, and where.
        known: environments for the same requirements files and settings, the newest first.
        output: receives uv's output.
    """
    recipe = Recipe(order["spec"], None if order["tree"] is None else Path(order["tree"]))
    target = Path(order["target"])
    if not order["spec"].get("exact_requirements"):
        compat.install(order, recipe, output)
        return {"bytes": trees.size_of(target), "warnings": []}
    around = target if recipe.is_opaque() else Path(order.get("code") or order["scratch"])
    at = Installation(order, recipe, around, output)
    try:
        return _install(at, known)
    except Failure as failure:  # `run` shows only this output, and a status only its start.
        if failure.blame in ("node", "disk"):
            output(f"warning: {failure}; trying again\n")
        elif failure is not at.uv.shown:
            output(f"error: {failure}\n")
        raise


def _install(at: Installation, known: list[Environment]) -> Installed:
    order, recipe, output, target = at.order, at.recipe, at.output, Path(at.order["target"])
    at.uv.texts = texts = {name: at.for_uv(one) for name, one in recipe.texts.items()}
    at.write({at.source / name: text.encode() for name, text in texts.items()})
    listed = [*map(at.for_uv, recipe.listed)]
    at.follow_pip(recipe.lines)
    for name in at.translated.ignored:
        output(f"warning: uv has no equivalent of the worker's pip setting {name}; it is ignored\n")
    for name in sorted(recipe.variables() - at.uv.variables.keys() - {"PROJECT_ROOT"}):
        output(f"warning: the requirements use ${{{name}}}, which is not set\n")
    plain = Unlocked(at, [recipe.file] if recipe.file else [], listed)
    if "code" not in order:
        plain.install(at.make_venv(order["python"]), None)
        return {"bytes": trees.size_of(target), "warnings": at.warnings}
    environment, has_packages = _install_layers(at, plain, known)
    at.write({at.source / name: recipe.read(name) for name in texts})
    if not has_packages:
        with trees.as_user(order["ids"]):
            at.source.rename(at.scratch / "unused")
    return {
        "bytes": trees.size_of(target),
        "warnings": at.warnings,
        "code_bytes": trees.size_of(at.source.parent),
        "has_packages": has_packages,
        "environment": environment,
    }


def _install_layers(
    at: Installation, plain: Unlocked, known: list[Environment]
) -> tuple[Environment, bool]:
    """Return the environment, and whether the artifact has packages of its own."""
    project = at.recipe.project
    found, python, itself = (
        (plain, at.order["python"], None) if project is None else open_project(at, project)
    )
    walked = os.walk(tree) if (tree := at.order["tree"]) else ()
    files = [Path(folder, one) for folder, _, names in walked for one in names]
    archives = sorted(one for one in files if one.name.endswith(PACKAGES) and one.is_file())

    def digest(pins: list[str]) -> str:
        text = re.sub(at.source_pattern, "", without_credentials("\n".join(pins)))
        used = [one for one in archives if one.name in text or f"{_name_of(one)}==" in text]
        return hash_of(python, text, [*map(file_hash, used)])

    by_digest = {one["digest"]: one for one in reversed(known)}
    former = known[0]["pins"] if known else []
    pins = found.resolve(python, former, lambda pins: digest(pins) in by_digest)
    if (environment := by_digest.get(digest(pins))) is None:
        venv = at.make_venv(python)
        environment = {
            "folder": at.order["target"],
            "digest": digest(pins),
            "pins": [one.split()[0] for one in pins if re.match(r"[\w.-]+==", one)],
            "folders": found.install(venv, pins),
        }
        site = next(venv.glob("lib/*/site-packages"))
        at.write({site / "_replica.pth": _PTH.format(str(site.relative_to(venv))).encode()})
    folders = environment["folders"]
    if isinstance(found, Unlocked):
        folders = [re.sub(r"(-e |@ )\.", rf"\1{at.source.as_uri()}", one) for one in folders]
    elif itself not in folders:
        itself = None
    return environment, _install_code(at, environment, folders, itself)


def _install_code(
    at: Installation, environment: Environment, folders: list[str], itself: str | None
) -> bool:
    """Install folders of the artifact; return whether any was installed.

    A build failure of the project itself is only a warning.
    """
    prefix = at.source.with_name("packages")
    with trees.as_user(at.order["ids"]):
        (prefix / "lib").mkdir(parents=True)
        (prefix / "lib64").symlink_to("lib")
    command = ["pip", "install", f"--python={environment['folder']}/venv/bin/python", "--no-deps"]
    command += (f"--prefix={prefix}", *at.translated.index_arguments, "--requirements=-")
    if others := [one for one in folders if one != itself]:
        at.uv.run_cached(*command, given=others)
    if itself is not None:
        try:
            at.uv.run_cached(*command, given=[itself])
        except Failure as failure:
            if failure.blame != "version" and not isinstance(failure, MissingTool):
                raise
            why = re.sub(at.source_pattern, ".", str(failure))
            at.warnings.append(f"the project fails to build, so it runs uninstalled. {why}")
        else:
            return True
    return bool(others)


def _name_of(archive: Path) -> str:
    return re.sub(r"[_.]", "-", re.split(r"-\d", archive.name)[0].lower())

"""Installs requirements in two layers. Runs in the helper process.

    TARGET/venv    the packages from elsewhere, shared by all versions that need the same ones
    CODE/source    the artifact after its own packages were built
    CODE/packages  those packages; a `.pth` file in the environment adds a replica's copy of them

This way, a change to the code doesn't change the environment.
"""

import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import NotRequired, TypedDict

from zlayer_native.replicas.preparing import inexact_requirements, trees
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.index_settings import without_credentials
from zlayer_native.replicas.preparing.installation import Installation, Order
from zlayer_native.replicas.preparing.interpreters import choose_python
from zlayer_native.replicas.preparing.projects import open_pipfile, open_project
from zlayer_native.replicas.preparing.recipe import PACKAGES, Recipe, file_hash, hash_of
from zlayer_native.replicas.preparing.resolution import Unlocked
from zlayer_native.replicas.preparing.uv_errors import MissingTool
from zlayer_native.system.files import presence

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
    #: The requirements that are folders of the artifact, and so are not in the environment.
    folders: list[str]


class Installed(TypedDict):
    """The result of an installation."""

    #: Size of `target`.
    bytes: int
    warnings: list[str]
    #: Only if the order has `code`: the size of that folder, whether the artifact has packages of
    #: its own, and the environment that was used, which may have existed before.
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
    if not recipe.is_exact:
        inexact_requirements.install(order, recipe, output)
        return {"bytes": trees.size_of(target), "warnings": []}
    parent = target if recipe.is_opaque() else Path(order.get("code") or order["scratch"])
    installation = Installation(order, recipe, parent, output)
    try:
        return _install(installation, known)
    except Failure as failure:  # `run` shows only this output, and a status only its start.
        if failure.blame in ("node", "disk"):
            output(f"warning: {failure}; trying again\n")
        elif failure is not installation.uv.shown:
            output(f"error: {failure}\n")
        if installation.python_warning and failure.blame in ("version", "unsupported"):
            # The substitute interpreter is the likely cause.
            raise Failure(f"{installation.python_warning}. {failure}", failure.blame) from None
        raise


def _install(installation: Installation, known: list[Environment]) -> Installed:
    order, recipe, output, target = (
        installation.order,
        installation.recipe,
        installation.output,
        Path(installation.order["target"]),
    )
    installation.uv.texts = texts = {
        name: installation.for_uv(item) for name, item in recipe.texts.items()
    }
    installation.write({installation.source / name: text.encode() for name, text in texts.items()})
    listed = [*map(installation.for_uv, (*recipe.listed, *recipe.extra))]
    installation.follow_pip(recipe.lines)
    for name in installation.translated.ignored:
        output(f"warning: uv has no equivalent of the worker's pip setting {name}; it is ignored\n")
    for name in sorted(recipe.variables() - installation.uv.variables.keys() - {"PROJECT_ROOT"}):
        output(f"warning: the requirements use ${{{name}}}, which is not set\n")
    if recipe.pipfile is not None:
        plain = open_pipfile(installation, recipe.pipfile)
    else:
        plain = Unlocked(installation, [recipe.file] if recipe.file else [], listed)
    if "code" not in order:
        plain.install(installation.make_venv(choose_python(installation)), None)
        return {"bytes": trees.size_of(target), "warnings": installation.warnings}
    environment, has_packages = _install_layers(installation, plain, known)
    installation.write({installation.source / name: recipe.read(name) for name in texts})
    if not has_packages:
        with trees.as_user(order["ids"]):
            installation.source.rename(installation.scratch / "unused")
    return {
        "bytes": trees.size_of(target),
        "warnings": installation.warnings,
        "code_bytes": trees.size_of(installation.source.parent),
        "has_packages": has_packages,
        "environment": environment,
    }


def _install_layers(
    installation: Installation, plain: Unlocked, known: list[Environment]
) -> tuple[Environment, bool]:
    """Return the environment, and whether the artifact has packages of its own."""
    project = installation.recipe.project
    resolver, python, project_line = (
        (plain, choose_python(installation), None)
        if project is None
        else open_project(installation, project)
    )
    walked = os.walk(tree) if (tree := installation.order["tree"]) else ()
    files = [Path(folder, item) for folder, _, names in walked for item in names]
    archives = sorted(
        item for item in files if item.name.endswith(PACKAGES) and presence.is_file(item)
    )

    def digest(pins: list[str]) -> str:
        text = re.sub(installation.source_pattern, "", without_credentials("\n".join(pins)))
        used = [item for item in archives if item.name in text or f"{_name_of(item)}==" in text]
        return hash_of(python, text, [*map(file_hash, used)])

    by_digest = {item["digest"]: item for item in reversed(known)}
    former = known[0]["pins"] if known else []
    pins = resolver.resolve(python, former, lambda pins: digest(pins) in by_digest)
    if (environment := by_digest.get(digest(pins))) is None:
        venv = installation.make_venv(python)
        environment = {
            "folder": installation.order["target"],
            "digest": digest(pins),
            "pins": [item.split()[0] for item in pins if re.match(r"[\w.-]+==", item)],
            "folders": resolver.install(venv, pins),
        }
        site = next(venv.glob("lib/*/site-packages"))
        installation.write(
            {site / "_replica.pth": _PTH.format(str(site.relative_to(venv))).encode()}
        )
    folders = environment["folders"]
    if isinstance(resolver, Unlocked):
        folders = [
            re.sub(r"(-e |@ )\.", rf"\1{installation.source.as_uri()}", item) for item in folders
        ]
    elif project_line not in folders:
        project_line = None
    return environment, _install_code(installation, environment, folders, project_line)


def _install_code(
    installation: Installation,
    environment: Environment,
    folders: list[str],
    project_line: str | None,
) -> bool:
    """Install folders of the artifact; return whether any was installed.

    A build failure of the project itself is only a warning.
    """
    prefix = installation.source.with_name("packages")
    with trees.as_user(installation.order["ids"]):
        (prefix / "lib").mkdir(parents=True)
        (prefix / "lib64").symlink_to("lib")
    command = ["pip", "install", f"--python={environment['folder']}/venv/bin/python", "--no-deps"]
    command += (f"--prefix={prefix}", *installation.translated.index_arguments, "--requirements=-")
    if others := [line for line in folders if line != project_line]:
        installation.uv.run_cached(*command, given=others)
    if project_line is not None:
        try:
            installation.uv.run_cached(*command, given=[project_line])
        except Failure as failure:
            if failure.blame != "version" and not isinstance(failure, MissingTool):
                raise
            reason = re.sub(installation.source_pattern, ".", str(failure))
            installation.warnings.append(
                f"the project fails to build, so it runs uninstalled. {reason}"
            )
        else:
            return True
    return bool(others)


def _name_of(archive: Path) -> str:
    return re.sub(r"[_.]", "-", re.split(r"-\d", archive.name)[0].lower())

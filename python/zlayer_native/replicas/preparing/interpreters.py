"""Chooses the interpreter of an environment. Runs in the helper process."""

import functools
import os
import re
from collections.abc import Sequence
from pathlib import Path

from zlayer_native.model.workload.python_files import PythonWish
from zlayer_native.replicas.preparing import trees
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.installation import Installation

_FIND = ("python", "find", "--system", "--no-project", "--no-config")
_NUMBER = re.compile(r"[0-9.]+")


def choose_python(installation: Installation, poetry_ranges: Sequence[str] = ()) -> str:
    """Return the interpreter that the service or its files ask for; or else the node's default.

    Args:
        installation: the installation to choose for.
        poetry_ranges: the ranges of versions that `poetry.lock` allows; any one of them will do.

    Raises:
        Failure: the node lacks the version that `python_version` or a file asks for.
    """
    recipe, node = installation.recipe, _Interpreters(installation)
    if version := recipe.python_version:
        if python := node.find(_as_range(version)):
            return python
        raise node.lacking(f"`python_version` asks for Python {version}")
    ranges = [item for item in poetry_ranges if item != "*"] or [",".join(recipe.required_python())]
    wish = recipe.wished_python()
    if wish is None and ranges == [""]:
        return installation.order["python"]
    if wish is not None and (python := _wished(node, wish, ranges)):
        return python
    python = next(filter(None, map(node.find, ranges)), None)
    if python is None and recipe.project is not None:  # uv would not install the project.
        raise node.lacking(f"the project needs Python {' or '.join(ranges)}")
    if wish is not None or python is None:
        file, version = wish or ("pyproject.toml", ranges[0])
        if recipe.is_strict and version != "system":  # pyenv's name for the machine's own Python.
            demand = f"{file} asks for Python {version}"
            raise node.lacking(demand, ", or choose another with `python_version`")
        used = node.version_of(python or node.default)
        installation.python_warning = f"{file} asks for Python {version}; this node uses {used}"
        installation.warnings.append(installation.python_warning)
    return python or node.default


def _wished(node: _Interpreters, wish: PythonWish, ranges: Sequence[str]) -> str | None:
    """Return the wished version within the ranges, or else another patch release of it."""
    if not wish.is_number:
        # Such as `pypy3.10`. The name of a pyenv environment is found nowhere.
        return node.find(wish.version) if re.fullmatch(r"\w[\w.@+-]*", wish.version) else None
    versions = dict.fromkeys((wish.version, ".".join(wish.version.split(".")[:2])))
    requests = (f"{_as_range(version)},{item}" for version in versions for item in ranges)
    return next(filter(None, (node.find(request.rstrip(",")) for request in requests)), None)


def _as_range(version: str) -> str:
    if not _NUMBER.fullmatch(version):
        return version
    return f"=={version}" if version.count(".") == 2 else f"=={version}.*"


class _Interpreters:
    """The node's default interpreter, those on the daemon's `PATH`, and the daemon's own."""

    def __init__(self, installation: Installation) -> None:
        self._installation, self._uv = installation, installation.uv

    @functools.cached_property
    def default(self) -> str:
        """The node's default interpreter."""
        installation = self._installation
        request = installation.order["python"]
        found = self._uv.run(*_FIND, request, workdir=installation.scratch, blame="unsupported")
        return str(Path(found.strip()).resolve())

    def find(self, request: str) -> str | None:
        """Return the default interpreter if it matches, and otherwise the oldest one that does.

        Locked packages are more likely to have wheels for an older version.
        """
        python = self._first(request) if request else self.default
        while python not in (None, self.default) and request[0] in "<>=!~":
            major, minor, *_ = self.version_of(str(python)).split(".")
            if (older := self._first(f"{request},<{major}.{minor}")) in (None, python):
                break
            python = older
        return python

    def version_of(self, python: str) -> str:
        """Return an interpreter's version, such as `3.12.1`."""
        scratch = self._installation.scratch
        return self._uv.run(*_FIND, "--show-version", python, workdir=scratch).strip()

    def lacking(self, demand: str, alternative: str = "") -> Failure:
        """Return the failure for a demand that no interpreter of this node meets."""
        version = self.version_of(self.default)
        message = f"{demand}, and this node has {version}: put one on the worker's PATH"
        return Failure(message + alternative, "unsupported")

    def _first(self, request: str) -> str | None:
        # Shims such as pyenv's follow the `.python-version` in the project's folder, and fail there
        # if they lack that version. Outside that folder, they let uv continue its search.
        installation = self._installation
        for folder in (
            installation.source / installation.recipe.folders()[0],
            installation.scratch,
        ):
            if path := self._uv.attempt(*_FIND, request, variables=self._variables, workdir=folder):
                return str(Path(path.strip()).resolve())
        return None

    @functools.cached_property
    def _variables(self) -> dict[str, str]:
        """Variables with which uv finds the default interpreter first, and the daemon's last."""
        order, scratch = self._installation.order, self._installation.scratch
        first, last = scratch / "bin", scratch / "daemon-bin"
        interpreters = {first: self.default, last: order["daemon_python"]}
        with trees.as_user(order["ids"]):
            for folder, python in interpreters.items():
                folder.mkdir()
                (folder / "python3").symlink_to(python)
        if os.environ.get("UV_PYTHON"):
            search = {"UV_PYTHON_PREFERENCE": "only-system", "PATH": str(first)}
        else:
            path = f"{first}:{os.environ.get('PATH', os.defpath)}:{last}"
            search = {"UV_PYTHON_PREFERENCE": "system", "PATH": path}
        return self._uv.variables | search

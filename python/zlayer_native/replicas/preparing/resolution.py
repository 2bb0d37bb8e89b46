"""Asks uv which packages a project or a requirements file needs, and has it install them."""

import contextlib
import os
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from zlayer_native.model.workload.requirements_file import lines_of
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.index_settings import indexes_of, without_credentials
from zlayer_native.replicas.preparing.installation import Installation
from zlayer_native.replicas.preparing.recipe import PACKAGES, table_of

_PLAIN = ("--no-header", "--no-annotate")
_PIN = re.compile(r"([\w.-]+)==\S+")
#: A requirement that allows only one version.
_EXACT = re.compile(r"([\w.-]+)\s*(?:\[.*?\])?\s*===?\s*[\w.!+-]+\s*(?:;|--|$)")
_ANY_INDEX = "--index-strategy=unsafe-first-match"
_LATER_INDEX = (
    "a package comes only from the first index that has its name: pin the version of a later index"
    " with ==, or set UV_INDEX_STRATEGY=unsafe-best-match in `env`"
)


class Unlocked:
    """Requirements that are resolved on the worker, as by `pip install`.

    Args:
        installation: the installation to work in.
        files: requirements files, or a project's files.
        listed: further requirements.
        arguments: further arguments for uv.
    """

    def __init__(
        self,
        installation: Installation,
        files: Sequence[str],
        listed: Sequence[str],
        arguments: Sequence[str] = (),
    ) -> None:
        self._installation, self._uv, self._listed = installation, installation.uv, listed
        self._inputs = [*files, "-"] if listed or not files else [*files]
        self._arguments = [*dict.fromkeys((*installation.translated.arguments, *arguments))]
        self._is_strategy_open = installation.translated.has_ordered_indexes

    def resolve(
        self, python: str, former: Sequence[str], is_known: Callable[[list[str]], bool]
    ) -> list[str]:
        """Return the packages with pinned versions.

        The `former` pins are preferred if `is_known` says that they match an existing environment.
        """
        for network in (["--offline"], []) if former else ():
            if not network:
                self._choose_strategy(python)
            arguments = (*network, *self._compile(python), *self._inputs, self._constraints(former))
            output = self._uv.attempt(*arguments, given=self._listed)
            if output is not None and is_known(lines_of(output)):
                return lines_of(output)
        self._choose_strategy(python)
        command = (*self._compile(python), *self._inputs)
        return lines_of(self._uv.run(*command, given=self._listed, silent=True))

    def install(self, venv: Path, pins: Sequence[str] | None) -> list[str]:
        """Install the requirements, and return those that are skipped as folders of the artifact.

        If `pins` is None, those folders are installed too.
        """
        self._choose_strategy(f"{venv}/bin/python")
        python = f"--python={venv}/bin/python"
        arguments = [*self._arguments, *(f"--requirements={item}" for item in self._inputs)]
        if pins is not None:
            arguments.append(self._constraints(pins))
        elif self._installation.translated.needs_hashes and len(self._inputs) == 1:
            arguments.append("--require-hashes")
        if self._listed or self._inputs != ["-"]:
            self._uv.run("pip", "install", python, *arguments, given=self._listed)
        if pins is None:
            return []
        inside = re.compile(rf"(-e |\S+ @ ){self._installation.source_pattern}")
        frozen = self._uv.run("pip", "freeze", python, silent=True).splitlines()
        folders = [line for line in frozen if inside.match(line) and not line.endswith(PACKAGES)]
        if folders:
            self._uv.run("pip", "uninstall", python, "--requirements=-", given=folders, silent=True)
        return [inside.sub(r"\1.", line) for line in folders]

    def _constraints(self, pins: Sequence[str]) -> str:
        file = self._installation.scratch / "versions.txt"
        self._installation.write(
            {file: "\n".join(match[0] for match in map(_PIN.match, pins) if match).encode()}
        )
        return f"--constraints={file}"

    def _compile(self, python: str) -> tuple[str, ...]:
        return ("pip", "compile", f"--python={python}", *_PLAIN, *self._arguments)

    def _choose_strategy(self, python: str) -> None:
        """Let a version that is pinned with `==` come from a later index, if the first lacks it.

        Raises:
            Failure: a package that is not pinned would have to come from a later index.
        """
        if not self._is_strategy_open:
            return
        self._is_strategy_open = False
        command = self._compile(python)
        try:
            self._uv.run(*command, *self._inputs, given=self._listed, silent=True)
        except Failure as failure:
            # An index that has refused the worker must not be passed over.
            if failure.blame == "node" or "No solution" not in str(failure):
                return
            resolved = self._uv.attempt(*command, _ANY_INDEX, *self._inputs, given=self._listed)
            if resolved is None:
                return
            unpinned = self._unpinned(lines_of(resolved))
            is_safe = self._uv.attempt(*command, "--no-deps", "-", given=unpinned) is not None
            if self._installation.recipe.is_strict and not is_safe:
                raise Failure(f"{_LATER_INDEX}. {failure}", "version") from None
            self._arguments.append(_ANY_INDEX)

    def _unpinned(self, resolved: Sequence[str]) -> list[str]:
        """Return the resolved versions that the requirements don't pin, with the index options."""
        lines = [*self._installation.recipe.lines, *self._listed]
        pinned = {_normalized(match[1]) for match in map(_EXACT.match, lines) if match}
        versions = (match for match in map(_PIN.match, resolved) if match)
        return [
            *(line for line in lines if line.startswith(("-f", "--find-links", "--extra-index"))),
            *(match[0] for match in versions if _normalized(match[1]) not in pinned),
        ]


class Exported(Unlocked):
    """The complete list of packages that a tool has exported from its lock file."""

    def __init__(self, installation: Installation, lines: Sequence[str]) -> None:
        super().__init__(installation, [], lines, ["--no-deps"])

    def install(self, venv: Path, pins: Sequence[str] | None) -> list[str]:
        """Install the packages, and then the extra ones; return the skipped folders."""
        folders = super().install(venv, pins)
        _install_extra(self._installation, venv)
        return folders


class Locked:
    """A project with `uv.lock`, installed as by `uv sync --locked --no-dev`.

    Args:
        installation: the installation to work in.
        root: the folder of the lock file in the artifact.
        project: the folder of the project in the artifact.
    """

    def __init__(self, installation: Installation, root: Path, project: Path) -> None:
        self._installation, self._uv, self._name = installation, installation.uv, root / "uv.lock"
        self._uv.workdir = installation.source / root
        self._project = f"--project={installation.source / project}"
        packages = installation.recipe.toml(self._name).get("package")
        self._packages = [*map(table_of, packages if isinstance(packages, list) else ())]

    def resolve(self, python: str, *_: object) -> list[str]:
        """Return the packages, and where they come from."""
        self._check(python)
        export = ("export", "--frozen", "--no-dev", self._project, f"--python={python}", *_PLAIN)
        lines = lines_of(self._uv.run(*export, silent=True))
        sources = {f"# {source}" for _, source in self._sources()}
        return [*lines, *sorted(sources)]

    def install(self, venv: Path, pins: Sequence[str] | None) -> list[str]:
        """Install all packages except folders of the artifact, and return the skipped ones."""
        python, lines = f"--python={venv}/bin/python", pins or ()
        self._install_from_mirror(python, lines)
        local_packages = [
            name for name, source in self._sources() if {"editable", "directory"} & {*source}
        ]
        self._uv.run(
            *("sync", "--frozen", "--no-dev", self._project, python),
            *self._installation.translated.index_arguments,
            *(f"--no-install-package={name}" for name in local_packages),
            variables={**self._uv.variables, "UV_PROJECT_ENVIRONMENT": str(venv)},
        )
        _install_extra(self._installation, venv)
        paths = [line for line in lines if line.startswith(("-e ", ".", "/", "file:"))]
        return [item for item in paths if not re.split(r" ;| +--hash", item)[0].endswith(PACKAGES)]

    def _sources(self) -> Iterator[tuple[str, dict[str, object]]]:
        return (
            (str(package.get("name")), table_of(package, "source")) for package in self._packages
        )

    def _check(self, python: str) -> None:
        """Raise `Failure` if the lock file is out of date.

        The check ignores the worker's package indexes, which would make the file look out of date.
        """
        check = ("lock", "--check", self._project, f"--python={python}")
        empty = self._installation.scratch / "no-settings"
        self._installation.write({empty / "uv/uv.toml": b""})
        bare = {
            **self._installation.fixed,
            "PATH": os.environ.get("PATH", os.defpath),
            "UV_OFFLINE": "1",
        }
        bare |= {"XDG_CONFIG_HOME": str(empty), "XDG_CONFIG_DIRS": str(empty)}
        if self._uv.attempt(*check, variables=bare) is not None:
            return
        # Finding the dependencies may need a build; uv caches them for the offline retry below.
        try:
            self._uv.run(*check, *self._installation.translated.index_arguments, silent=True)
        except Failure as failure:
            if self._uv.attempt(*check, variables=bare) is not None:
                return
            if failure.blame != "version":
                raise
            if re.match(r"uv: Failed to (build|generate package metadata)", str(failure)):
                self._installation.warnings.append(
                    f"{self._name} is used, but can't be checked: {failure}"
                )
                return
            message = f"{self._name} is out of date or invalid: run `uv lock`. {failure}"
            raise Failure(message, "version") from None

    def _install_from_mirror(self, python: str, lines: Sequence[str]) -> None:
        """Try to install the locked packages from the worker's own package index.

        This replaces the index that `uv.lock` names, provided that the files have the locked
        hashes.
        """
        installation = self._installation
        if not installation.translated.has_own_index:
            return
        tables = [*installation.recipe.uv_settings(), *installation.settings.uv]
        named = [*indexes_of(tables, default=True), *indexes_of(tables, default=False)]
        named += [self._uv.variables.get(name, "") for name in ("UV_DEFAULT_INDEX", "UV_INDEX_URL")]
        direct = {without_credentials(url).rstrip("/") for url in named}
        urls = {name: str(source.get("registry")).rstrip("/") for name, source in self._sources()}
        foreign = {name for name, url in urls.items() if "://" in url and url not in direct}
        hashed = (line for line in lines if "--hash=" in line)
        if wanted := [line for line in hashed if (pin := _PIN.match(line)) and pin[1] in foreign]:
            with contextlib.suppress(Failure):
                arguments = (
                    "--no-deps",
                    "--require-hashes",
                    *installation.translated.index_arguments,
                )
                install = ("pip", "install", python, *arguments, "--requirements=-")
                self._uv.run(*install, given=wanted, workdir=installation.scratch)
                return
            installation.output(
                f"The worker's index can't supply these files; trying those of {self._name}\n"
            )


def _install_extra(installation: Installation, venv: Path) -> None:
    """Add `extra_requirements` to an environment from a lock file, whose versions all stay."""
    if extra := [*map(installation.for_uv, installation.recipe.extra)]:
        frozen = installation.uv.run("pip", "freeze", f"--python={venv}/bin/python", silent=True)
        Unlocked(installation, [], extra).install(venv, frozen.splitlines())


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()

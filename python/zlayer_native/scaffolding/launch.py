"""How a project is started: what a rule of `frameworks.py` or `programs.py` returns."""

import posixpath
import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from zlayer_native.scaffolding.sources import Source

#: The cluster replaces these in a command.
ADDRESS, PORT = "${REPLICA_ADDRESS}", "${PORT_HTTP}"
ROOT = PurePosixPath()
#: The probe for an application that may refuse the probe's host name with status 400.
GOOD_ANSWER: dict[str, object] = {"http": "/", "timeout": "10s"}
#: The usual probe. An API may have no `/`, or ask for a login there.
ANY_ANSWER: dict[str, object] = {"http": "/", "allow_4xx": True} | GOOD_ANSWER
_LISTED_MAX = 10


@dataclass(frozen=True)
class Command:
    """A program with its arguments, or a line for the shell, and the folder to run it in."""

    words: Sequence[str] = ()
    folder: PurePosixPath = ROOT
    line: str = ""

    def after(self, steps: Sequence[Command] = ()) -> list[str]:
        """Return the value of `exec` that runs the steps, and this command if they succeed."""
        if not (steps or self.line or self.folder.parts):
            return [*self.words]
        parts = [step._as_step(self.folder) for step in steps]
        if self.line:
            return ["sh", "-c", " || exit; ".join([*parts, self.line])]
        return ["sh", "-c", " && ".join([*self._enter(), *parts, f"exec {self}"])]

    @property
    def start_folder(self) -> PurePosixPath:
        """The folder in which the program works, after a `cd` or `--chdir` in its command."""
        change = re.search(r"(?:^cd +|--chdir[ =]+)([\w./-]+)", str(self))
        return self.folder / change[1] if change else self.folder

    def __str__(self) -> str:
        return self.line or shlex.join(self.words)

    def _enter(self) -> list[str]:
        return [f"cd {shlex.quote(str(self.folder))}"] if self.folder.parts else []

    def _as_step(self, current: PurePosixPath) -> str:
        """Return the command for a shell that is in the folder `current`."""
        if self.folder == current:
            return str(self)
        path = posixpath.relpath(f"/{self.folder}", f"/{current}")
        return f"(cd {shlex.quote(path)} && {self})"


@dataclass(frozen=True)
class Launch:
    """A project's main program, and what it needs.

    Attributes:
        subject: what it starts, such as `the Flask app in app.py`.
        command: how to start it; None if the user has to say.
        source: the file that it starts from, if that is known.
        port: the HTTP port that it listens on: `auto`, a number, or None if it has none.
        health: its probe, if it has a port.
        healthy_within: how long a new version may take to pass that probe.
        packages: the packages that it needs, which the project may not have declared.
        env: its environment variables.
        files: the texts of the files that it finds in `$REPLICA_FILES`, by name.
        settings: the files that it reads its settings from, if those are not `source` and the
            files that `source` imports.
        has_local_uploads: false if its uploads go to another service.
        migration: brings its database up to date.
        assets: collects its static files.
        process: its process type, if `command` is from the Procfile.
        rivals: other files that may be the application.
        warnings: what will probably go wrong.
    """

    subject: str
    command: Command | None
    source: Source | None = None
    port: str | int | None = None
    health: Mapping[str, object] = field(default_factory=ANY_ANSWER.copy)
    healthy_within: str = "30s"
    packages: Sequence[str] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    files: Mapping[str, str] = field(default_factory=dict)
    settings: Sequence[Source] = ()
    has_local_uploads: bool = True
    migration: Command | None = None
    assets: Command | None = None
    process: str = ""
    rivals: Sequence[Source] = ()
    warnings: Sequence[str] = ()


class Unsure(Exception):
    """The command would be a guess. `launch` has the reason, and leaves the command to the user."""

    def __init__(self, reason: str, source: Source | None = None) -> None:
        super().__init__(reason)
        self.launch = Launch("", None, source, warnings=[reason])


def listed(items: Iterable[object]) -> str:
    """Return the first items, for a message."""
    texts = [*map(str, items)]
    return ", ".join(texts[:_LISTED_MAX]) + " and more" * (len(texts) > _LISTED_MAX)


def gunicorn(target: str, *python_path: str) -> list[str]:
    """Return the command for a WSGI application. With threads, a slow request blocks no probe."""
    path = ["--pythonpath", ",".join(python_path)] if python_path else []
    return ["gunicorn", *path, "--threads", "8", "--bind", f"{ADDRESS}:{PORT}", target]


def uvicorn(target: str, *options: str) -> list[str]:
    """Return the command for an ASGI application."""
    return ["uvicorn", *options, "--host", ADDRESS, "--port", PORT, target]

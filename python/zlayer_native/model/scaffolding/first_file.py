"""Writes the text of a project's first service or job file."""

from __future__ import annotations

import json
import re
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from zlayer_native.model.scaffolding.launch import PORT, Launch
from zlayer_native.model.scaffolding.programs import job_launch, service_launch
from zlayer_native.model.scaffolding.project import Project
from zlayer_native.model.text.text import plain

FILE_NAME = "zlayer.yaml"
#: Marks the line that the user has to complete.
FILL_IN = "FILL IN"
#: Text that YAML reads back unchanged without quotes, unless it is one of `_KEYWORDS`.
_PLAIN = re.compile(r"(?:--?)?[A-Za-z_][\w./-]*", re.ASCII)
_KEYWORDS = frozenset({"false", "n", "no", "null", "off", "on", "true", "y", "yes"})
_COMMENT_COLUMN, _LINE_WIDTH, _MODULES_NAMED = 32, 100, 10


class FirstFile(NamedTuple):
    """A project's first file.

    Attributes:
        name: name of its service or job.
        text: its content.
        subject: the program to start; None if it is unknown, and `exec` is to be filled in.
        warnings: what will probably keep it from running.
    """

    name: str
    text: str
    subject: str | None
    warnings: list[str]


def first_file(folder: Path, *, is_job: bool) -> FirstFile:
    """Describe the project in a folder as a service, or as a job.

    Raises:
        ConfigError: its `pyproject.toml` is not valid TOML.
    """
    project = Project(folder)
    launch = (job_launch if is_job else service_launch)(project)
    requirements, warnings = _requirements(project, launch.packages if launch else ())
    kind = "job" if is_job else "service"
    lines = [
        f"# Start with `zlayerd apply {FILE_NAME} --wait`. All keys: `zlayerd explain {kind}`.",
        f"name: {_scalar(project.name)}",
        *(["kind: job"] if is_job else []),
        _commented("artifact: .", "the folder that the workers get, without what git ignores"),
        *requirements,
        *_exec_lines(launch),
        *(_JOB_LINES if is_job else _service_lines(launch)),
    ]
    text = "".join(f"{line}\n" for line in lines)
    return FirstFile(project.name, text, launch.subject if launch else None, warnings)


def _requirements(project: Project, needed: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the lines of the key `requirements`, and warnings about packages that it lacks."""
    file = project.requirements_file
    missing = [package for package in needed if not project.requires(package)]
    if file is None:
        # A module's name need not be that of its package, so no package is guessed from it.
        unknown = sorted(project.foreign_imports() - {*missing, *_framework_modules(missing)})
        named = ", ".join(unknown[:_MODULES_NAMED])
        warning = f"the code imports {named}: list the packages in `requirements`, in {FILE_NAME}"
        line = _commented(f"requirements: {_sequence(missing)}", "each worker installs these")
        return [line] if missing or unknown else [], [warning] if unknown else []
    line = _commented(f"requirements: {_scalar(file)}", "each worker installs these packages")
    if not missing:
        return [line], []
    lacked = " and ".join(missing)
    if any(re.match(r"[-./]|.* --", entry) for entry in project.requirements):
        return [line], [f"add {lacked} to {file}: the command needs it"]  # A list has no options.
    remark = f"{file} lacks {lacked}. Once you have added it there, write `requirements: {file}`."
    return [*_comment(remark), f"requirements: {_sequence([*project.requirements, *missing])}"], []


def _framework_modules(packages: Sequence[str]) -> Iterator[str]:
    """Yield the modules that applications import from the dependencies of their framework."""
    if "flask" in packages:
        yield from ("click", "itsdangerous", "jinja2", "markupsafe", "werkzeug")
    if "fastapi" in packages:
        yield from ("anyio", "pydantic", "starlette", "typing_extensions")


def _exec_lines(launch: Launch | None) -> list[str]:
    if launch is None:
        return [_commented("exec: []", f"{FILL_IN}: the command, such as [python3, main.py]")]
    remarks = [line for remark in launch.remarks for line in _comment(f"Note: {remark}.")]
    return [*_comment(f"Starts {launch.subject}."), *remarks, f"exec: {_sequence(launch.command)}"]


def _service_lines(launch: Launch | None) -> Iterator[str]:
    if launch is None or launch.port is None:
        yield _commented("# ports: {http: auto}", "for a server: a free port, in $PORT_HTTP")
        yield _ENV_LINE
    else:
        meaning = "a free port, in $PORT_HTTP" if launch.port == "auto" else "the command's port"
        yield _commented(f"ports: {{http: {launch.port}}}", meaning)
        if launch.reads_port_variable:
            yield _commented(f"env: {{PORT: {_scalar(PORT)}}}", _ENV_MEANING)
        else:
            yield _ENV_LINE
        yield _commented("health: {tcp: true}", "or request a page, as in {http: /health}")
    yield _commented("replicas: 1", "how many copies to run")
    yield _commented("update: {healthy_for: 3s}", "a new version that fails sooner is rolled back")


def _commented(line: str, comment: str) -> str:
    return f"{line:{_COMMENT_COLUMN - 2}}  # {comment}"


_ENV_MEANING = "environment variables; those of your shell are not passed on"
_ENV_LINE = _commented("# env: {GREETING: hello}", _ENV_MEANING)
_JOB_LINES = (
    _ENV_LINE,
    _commented("count: 1", "how many tasks to run; each gets its number in $TASK_INDEX"),
    _commented("retries: 0", "how often a failed task is tried again"),
    _commented("# outputs: [results/]", "files to keep, for `zlayerd job get NAME`"),
)


def _comment(text: str) -> list[str]:
    return [f"# {line}" for line in textwrap.wrap(plain(text), _LINE_WIDTH - 2)]


def _sequence(words: Sequence[str]) -> str:
    return f"[{', '.join(map(_scalar, words))}]"


def _scalar(text: str) -> str:
    if _PLAIN.fullmatch(text) and text.lower() not in _KEYWORDS:
        return text
    return json.dumps(text, ensure_ascii=not text.isprintable())

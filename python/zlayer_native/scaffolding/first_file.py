"""Writes the text of a project's first service or job file."""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

from zlayer_native.model.packing.ignoring import Patterns, read_ignore_file
from zlayer_native.scaffolding.plan import Plan
from zlayer_native.scaffolding.project import Project
from zlayer_native.system.files.decoding import wide_encoding

FILE_NAME, IGNORE_FILE = "zlayer.yaml", ".zlayerignore"
#: Marks the line that the user has to complete.
FILL_IN = "FILL IN"
#: Text that YAML reads back unchanged without quotes, unless it is one of `_KEYWORDS`.
_PLAIN = re.compile(r"(?:--?)?[A-Za-z_][\w./-]*|[./]|/\w[\w./-]*|[0-9]+[sm]", re.ASCII)
_KEYWORDS = frozenset({"false", "n", "no", "null", "off", "on", "true", "y", "yes"})
_COMMENT_COLUMN = 32
#: The keys that have an entry on each line.
_BLOCKS = ("env", "env_from_secret", "files")
_COMMENTS = {
    "artifact": "the folder that the workers get, without what git ignores",
    "requirements": "each worker installs these packages",
    "extra_requirements": "and these, which the project does not declare",
    "python_version": "the workers need this Python on their PATH",
    "keep": "what the program writes here outlives updates; end a folder with /",
    "env": "environment variables; those of your shell are not passed on",
    "env_from_secret": "variables with the values of secrets",
    "files": "serves the static files; WhiteNoise would be faster",
    "ports": "the port is in $PORT_HTTP; auto is a free one",
    "settings_from": "the same code, packages, variables and kept paths",
    "replicas": "how many copies to run",
    "update": "otherwise a new version is rolled back",
    "count": "how many tasks to run; each gets its number in $TASK_INDEX",
    "retries": "how often a failed task is tried again",
}


class FirstFile(NamedTuple):
    """A project's first file.

    Attributes:
        name: name of its main service or job.
        text: its content.
        subject: the program to start; None if it is unknown, and `exec` is to be filled in.
        notes: what was guessed.
        warnings: what will probably go wrong.
        steps: what the user has to do before `apply`.
        env_file: the `.env` that it replaces, which must not be uploaded; None if there is none.
    """

    name: str
    text: str
    subject: str | None
    notes: list[str]
    warnings: list[str]
    steps: list[str]
    env_file: PurePosixPath | None = None


def first_file(folder: Path, *, is_job: bool) -> FirstFile:
    """Describe the project in a folder as services, or as a job.

    Raises:
        ConfigError: a file of the project can't be read; the message has its name and line.
    """
    project = Project(folder)
    plan = Plan(project, is_job=is_job)
    kind = "job" if is_job else "service"
    lines = [f"# Start with `zlayerd apply --wait`. All keys: `zlayerd explain {kind}`."]
    lines += _lines(plan.main)
    if "env" not in plan.main:
        lines += [_commented("# env: {GREETING: hello}", _COMMENTS["env"])]
    if is_job:
        lines += _lines({"count": 1, "retries": 0})
        lines += [_commented("# outputs: [results/]", "files to keep, for `zlayerd job get NAME`")]
    elif "ports" in plan.main:
        lines += _lines({"replicas": 1})
    else:
        lines += [_commented("# ports: {http: auto}", "for a server: a free port, in $PORT_HTTP")]
        lines += ["# health: {http: /, allow_4xx: true}", *_lines({"replicas": 1})]
    for document in plan.others:
        lines += ["---", *_lines(document)]
    text = "".join(f"{line}\n" for line in lines)
    subject = plan.launch.subject if plan.launch.command else None
    steps = [f"complete the line marked {FILL_IN}"] * (subject is None) + plan.steps
    return FirstFile(project.name, text, subject, plan.notes, plan.warnings, steps, plan.env_file)


def exclude_from_upload(folder: Path, path: PurePosixPath) -> bool:
    """Add a file to the folder's `.zlayerignore`; return False if a line there decides on it.

    Raises:
        ConfigError: `.zlayerignore` can't be read.
        OSError: it can't be written.
    """
    file = folder / IGNORE_FILE
    content, _ = read_ignore_file(file, lambda _: None)
    if Patterns("/", content).verdict(f"/{path}") is not None:
        return False
    pattern = re.sub(r"([\\*?\[])", r"\\\1", f"/{path}")
    separator = "\n" if content and not content.endswith(b"\n") else ""
    addition = f"{separator}{pattern}\n"
    if file.is_file() and (encoding := wide_encoding(file.read_bytes())):
        file.write_bytes((content.decode() + addition).encode(encoding))
    else:
        with file.open("ab") as stream:
            stream.write(addition.encode())
    return True


def _lines(document: Mapping[str, Any]) -> Iterator[str]:
    for key, value in document.items():
        if key == "exec" and not value:
            yield _commented("exec: []", f"{FILL_IN}: the command, such as [python3, main.py]")
        elif key in _BLOCKS:
            yield _commented(f"{key}:", _COMMENTS[key])
            for name, entry in value.items():
                yield from _entry_lines(name, entry)
        else:
            yield _commented(f"{key}: {_flow(value)}", _COMMENTS.get(key, ""))


def _entry_lines(name: str, entry: str | Mapping[str, str]) -> Iterator[str]:
    if isinstance(entry, str):
        yield f"  {_flow(name)}: {_flow(entry)}"
    else:
        yield from (f"  {_flow(name)}:", "    text: |")
        yield from (f"      {line}" for line in entry["text"].splitlines())


def _commented(line: str, comment: str) -> str:
    return f"{line:{_COMMENT_COLUMN - 2}}  # {comment}" if comment else line


def _flow(value: object) -> str:
    """Return a value as YAML on one line."""
    if isinstance(value, list):
        return f"[{', '.join(map(_flow, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{_flow(key)}: {_flow(item)}' for key, item in value.items())}}}"
    if isinstance(value, str) and _PLAIN.fullmatch(value) and value.lower() not in _KEYWORDS:
        return value
    return json.dumps(value, ensure_ascii=not str(value).isprintable())

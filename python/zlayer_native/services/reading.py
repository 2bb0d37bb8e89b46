"""Reading of service files: YAML with any number of services, or JSON with one."""

from __future__ import annotations

import itertools
import re
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from zlayer_native.config.builder import SOURCE_BYTES_MAX, Builder
from zlayer_native.config.json_source import read_json
from zlayer_native.config.origins import Layer, Origin
from zlayer_native.config.problems import ConfigProblem, SyntaxProblem, is_null, report, shown
from zlayer_native.config.redaction import shown_path
from zlayer_native.errors import ConfigError
from zlayer_native.services.declaration import Service
from zlayer_native.services.messages import problems_of

#: Stands for standard input.
STDIN = "-"
#: Begins a document, wherever it stands: even in a quoted text, YAML allows no such line.
_MARK = re.compile(r"^---(?=\s|$)", re.MULTILINE)


def parse_service(data: Mapping[str, Any]) -> Service:
    """Check one service that came as plain data, in the service file's form.

    Raises:
        ConfigError: with a line for each problem.
    """
    return Service(**data)


def read_services(path: str) -> list[Service]:
    """Read and check the services of a file, or of standard input (`-`), in their order.

    Raises:
        ConfigError: the file can't be read, holds no service, or with a line for each problem:
            place, key, what is wrong, what was expected.
    """
    name = "standard input" if path == STDIN else shown_path(path)
    text = _text(path, name)
    read = read_json if path.lower().endswith(".json") else _read_yaml
    services: list[Service] = []
    problems: list[ConfigProblem] = []
    lines: dict[str, int] = {}
    for document, above in _documents(text):
        builder = Builder(lambda line, above=above: Origin("file", name, line + above))  # type: ignore[misc]
        try:
            read(document, builder)
        except SyntaxProblem as problem:
            origin = Origin("file", name, problem.line + above if problem.line else 0)
            problems += builder.problems
            problems.append(ConfigProblem((), problem.text, problem.expected, origin=origin))
            continue
        service, found = _service(builder)
        problems += found
        if service is None:
            continue
        line = builder.origins[("name",)].line
        if service.name in lines:
            told = f"{service.name} is in line {lines[service.name]}, too"
            origin = Origin("file", name, line)
            problems.append(ConfigProblem(("name",), told, "each service once", origin=origin))
        lines.setdefault(service.name, line)
        services.append(service)
    if problems:
        raise report(problems, Layer(), what=name)
    if not services:
        raise ConfigError(f"{name}: there is no service in it")
    return services


def _service(builder: Builder) -> tuple[Service | None, list[ConfigProblem]]:
    """Check what was read; return the service, if it can be used, and the problems."""
    data = builder.value
    if data is None or is_null(data):  # Nothing, or comments alone.
        return None, builder.problems
    if not isinstance(data, dict):
        told = ConfigProblem(
            (), f"got {shown(data)}", "a block of keys", origin=builder.origins[()]
        )
        return None, [*builder.problems, told]
    try:
        return Service.model_validate(data), builder.problems
    except ValidationError as error:
        # What could not be read is missing for the validation: that is reported once.
        unread = {problem.path for problem in builder.problems if problem.unread}
        found = problems_of(error, Service, data, Layer(data, builder.origins))
        return None, [*builder.problems, *(one for one in found if one.path not in unread)]


def _read_yaml(text: str, builder: Builder) -> None:
    from zlayer_native.config.yaml_source import read_yaml

    read_yaml(text, builder)


def _documents(text: str) -> Iterator[tuple[str, int]]:
    """Yield each document of a YAML file, and how many lines stand above it."""
    starts = [0, *(match.start() for match in _MARK.finditer(text)), len(text)]
    above = 0
    for start, end in itertools.pairwise(starts):
        document = text[start:end]
        yield document, above
        above += document.count("\n")


def _text(path: str, name: str) -> str:
    try:
        if path == STDIN:
            content = sys.stdin.buffer.read(SOURCE_BYTES_MAX + 1)
        else:
            with Path(path).open("rb") as file:
                content = file.read(SOURCE_BYTES_MAX + 1)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else "no name of a file"
        raise ConfigError(f"{name}: can't be read: {reason}") from None
    if len(content) > SOURCE_BYTES_MAX:
        raise ConfigError(f"{name}: too long (expected at most {SOURCE_BYTES_MAX} bytes)")
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise ConfigError(f"{name}:{line}: byte {content[error.start]:#04x} is not UTF-8") from None

"""Reading of service files and job files: YAML with any number of them, or JSON with one."""

from __future__ import annotations

import codecs
import functools
import itertools
import os
import re
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Generic, NamedTuple

from pydantic import ValidationError

from zlayer_native.config.readers.builder import SOURCE_BYTES_MAX, Builder
from zlayer_native.config.readers.json_source import read_json
from zlayer_native.config.reporting.origins import Layer, Origin
from zlayer_native.config.reporting.origins import Path as KeyPath
from zlayer_native.config.reporting.problems import (
    PROBLEMS_MAX,
    ConfigProblem,
    SyntaxProblem,
    is_null,
    report,
    shown,
)
from zlayer_native.config.reporting.redaction import shown_path
from zlayer_native.errors import ConfigError
from zlayer_native.services.declaration import Service
from zlayer_native.services.files import secret_uses
from zlayer_native.services.local_files import anchored
from zlayer_native.services.messages import problems_of
from zlayer_native.services.workload import W

#: Stands for standard input.
STDIN = "-"
#: Documents in a file, and service files in a folder. Chosen: ten times a large installation.
DOCUMENTS_MAX = 10_000
_EXTENSIONS = (".yaml", ".yml", ".json")
#: Begins a key that only holds anchors, as in Compose.
_EXTENSION_KEY = "x-"
_CREATE = "one that exists: create it with `zlayerd secret put {}`"
#: Begins a document, wherever it stands: even in a quoted text, YAML allows no such line.
_MARK = re.compile(r"^(?:%YAML[ \t][^\n]*\n)?---(?=\s|$)", re.MULTILINE)


class Declared(NamedTuple, Generic[W]):
    """A service or job, and the place of each of its keys."""

    service: W
    places: Mapping[KeyPath, Origin]

    @property
    def origin(self) -> Origin:
        """The place of its name."""
        return self.places[("name",)]


def parse_service(data: Mapping[str, Any]) -> Service:
    """Check one service that came as plain data, in the service file's form.

    Raises:
        ConfigError: with a line for each problem.
    """
    return Service(**data)


def read_services(path: str) -> list[Service]:
    """Read and check the services of a file, or of standard input (`-`), in order.

    For a folder, its `.yaml`, `.yml` and `.json` files are read in order of name.

    Raises:
        ConfigError: the file can't be read, holds no service, or is invalid. Each problem has a
            line: place, key, what is wrong, what was expected.
    """
    return [declared.service for declared in read_declared([path], Service)]


def read_declared(paths: Sequence[str], model: type[W]) -> list[Declared[W]]:
    """Read the services, or the jobs, of several files or folders; see `read_services`.

    Raises:
        ConfigError: as `read_services`; also if two files declare the same service.
    """
    found: dict[str, Declared[W]] = {}
    problems: list[ConfigProblem] = []
    for path in map(os.fspath, paths):
        is_empty = True
        for item in itertools.chain.from_iterable(_read(file, model) for file in _files(path)):
            is_empty = False
            if isinstance(item, ConfigProblem):
                problems.append(item)
            elif (first := found.setdefault(item.service.name, item)) is not item:
                problems.append(_declared_twice(item, first.origin))
            if len(problems) > PROBLEMS_MAX:
                break
        if is_empty:
            raise ConfigError(f"{_name(path)}: contains no {model.noun} definition")
    if problems:
        raise report(problems, Layer(), what=", ".join(map(_name, paths)))
    return list(found.values())


def check_secrets(declared: Sequence[Declared[W]], existing: Callable[[], set[str]]) -> None:
    """Check that the secrets that these services name exist. `existing` is called only if needed.

    Raises:
        ConfigError: with a line for each one that is missing.
    """
    uses = [
        (name, key, one.places.get(key))
        for one in declared
        for name, key in secret_uses(one.service.env_from_secret, one.service.files)
    ]
    known = existing() if uses else set()
    problems = [
        ConfigProblem(key, f"there is no secret {name}", _CREATE.format(name), origin=origin)
        for name, key, origin in uses
        if name not in known
    ]
    if problems:
        raise report(problems, Layer(), what=declared[0].origin.name)


def _declared_twice(again: Declared[W], first: Origin) -> ConfigProblem:
    is_above = first.name == again.origin.name and first.line < again.origin.line
    told = f"{again.service.name} is in {f'line {first.line}' if is_above else first}, too"
    return ConfigProblem(("name",), told, f"each {again.service.noun} once", origin=again.origin)


def _name(path: str) -> str:
    return "standard input" if path == STDIN else shown_path(os.fspath(path))


def _files(path: str) -> list[str]:
    """Return the service files of a folder, without hidden ones; or the path itself."""
    if path == STDIN or not os.path.isdir(path):  # noqa: PTH112 - it raises for no path.
        return [path]
    try:
        files = sorted(
            str(file)
            for file in Path(path).iterdir()
            if file.suffix.lower() in _EXTENSIONS and not file.name.startswith(".")
        )
    except OSError as error:
        raise ConfigError(f"{_name(path)}: can't be read: {error.strerror}") from None
    if not 1 <= len(files) <= DOCUMENTS_MAX:
        raise ConfigError(
            f"{_name(path)}: the folder has {len(files)} files named *.yaml, *.yml or *.json"
            f" (expected 1 to {DOCUMENTS_MAX}; subfolders are not read)"
        )
    return files


def _read(path: str, model: type[W]) -> Iterator[Declared[W] | ConfigProblem]:
    """Yield the services of one file, and its problems."""
    name = _name(path)
    text = _text(path, name)
    read = read_json if path.lower().endswith(".json") else _yaml_reader()
    for document, above in _documents(text, name):
        builder = Builder(lambda line, above=above: Origin("file", name, line + above))  # type: ignore[misc]
        try:
            read(document, builder)
        except SyntaxProblem as problem:
            origin = Origin("file", name, problem.line + above if problem.line else 0)
            yield from builder.problems
            yield ConfigProblem((), problem.text, problem.remedy(document), origin=origin)
        else:
            yield from builder.problems
            yield from _checked(builder, Path(path).parent, model)


def _checked(
    builder: Builder, folder: Path, model: type[W]
) -> Iterator[Declared[W] | ConfigProblem]:
    """Yield the service of a document, or its problems."""
    data = builder.value
    if is_null(data):  # Nothing, or comments alone.
        return
    if not isinstance(data, dict):
        yield ConfigProblem((), f"got {shown(data)}", "a block of keys", origin=builder.origins[()])
        return
    data = {key: value for key, value in data.items() if not key.startswith(_EXTENSION_KEY)}
    if model.noun == "job" and is_null(data.get("kind")):
        expected = "kind: job; use `zlayerd service apply` for a service"
        yield ConfigProblem(("kind",), "missing", expected, origin=builder.origins[()])
        return
    try:
        service = model.model_validate(data)
    except ValidationError as error:
        # What could not be read is missing for the validation: that is reported once.
        unread = {problem.path for problem in builder.problems if problem.unread}
        found = problems_of(error, model, data, Layer(data, builder.origins))
        yield from (problem for problem in found if problem.path not in unread)
    else:
        whole = anchored(service, folder, builder.origins)
        yield whole if isinstance(whole, ConfigProblem) else Declared(whole, builder.origins)


def _yaml_reader() -> Callable[[str, Builder], None]:
    """Return a reader for the documents of one file."""
    from zlayer_native.config.readers.yaml_source import Expansion, read_yaml

    return functools.partial(read_yaml, expansion=Expansion())


def _documents(text: str, name: str) -> Iterator[tuple[str, int]]:
    """Yield each document of a YAML file, and how many lines stand above it.

    Raises:
        ConfigError: there are too many.
    """
    marks = [match.start() for match in itertools.islice(_MARK.finditer(text), DOCUMENTS_MAX + 1)]
    if len(marks) > DOCUMENTS_MAX:
        raise ConfigError(f"{name}: too many documents (expected at most {DOCUMENTS_MAX})")
    above = 0
    for start, end in itertools.pairwise([0, *marks, len(text)]):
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
        reason = error.strerror if isinstance(error, OSError) else "not a valid file name"
        raise ConfigError(f"{name}: can't be read: {reason}") from None
    if len(content) > SOURCE_BYTES_MAX:
        raise ConfigError(f"{name}: too long (expected at most {SOURCE_BYTES_MAX} bytes)")
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise ConfigError(f"{name} is UTF-16: save it as UTF-8")
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        byte = error.object[error.start]
        raise ConfigError(f"{name}:{line}: byte {byte:#04x} is not UTF-8") from None

"""Reading of service files and job files: YAML with any number of them, or JSON with one."""

import itertools
import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from pydantic import ValidationError

from zlayer_native.errors import ConfigError
from zlayer_native.model.documents.documents import Document, files_of, is_special, name_of, read
from zlayer_native.model.documents.env_differences import env_warnings, unbraced_references
from zlayer_native.model.documents.file_vars import FileVars
from zlayer_native.model.documents.local_files import resolve_local_paths
from zlayer_native.model.reporting.origins import Layer, Origin
from zlayer_native.model.reporting.origins import Path as KeyPath
from zlayer_native.model.reporting.problems import (
    PROBLEMS_MAX,
    ConfigProblem,
    is_null,
    report,
)
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.workload.messages import problems_of
from zlayer_native.model.workload.variables import given_variables
from zlayer_native.model.workload.workload import Workload


class Declared[W: Workload](NamedTuple):
    """A service or job, with the origin of each key, and the files that it was read from."""

    service: W
    places: Mapping[KeyPath, Origin]
    files: Sequence[str]
    #: Warnings about its variables and `env_file`s.
    warnings: Sequence[str] = ()

    @property
    def origin(self) -> Origin:
        """The file and line at which the service's or job's `name` is written."""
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


def read_declared[W: Workload](paths: Sequence[str], model: type[W]) -> list[Declared[W]]:
    """Read the services, or the jobs, of several files or folders; see `read_services`.

    Raises:
        ConfigError: as `read_services`; also if two files declare the same service.
    """
    by_name: dict[str, Declared[W]] = {}
    problems: list[ConfigProblem] = []
    for path in map(os.fspath, paths):
        is_empty = True
        files = files_of(path)
        if special := next((file for file in files if file != path and is_special(file)), None):
            raise ConfigError(f"{name_of(special)}: is no regular file; move it out of the folder")
        for item in itertools.chain.from_iterable(_read(file, model) for file in files):
            is_empty = False
            if isinstance(item, ConfigProblem):
                problems.append(item)
            elif (first := by_name.setdefault(item.service.name, item)) is not item:
                problems.append(declared_twice(item, first.origin))
            if len(problems) > PROBLEMS_MAX:
                break
        if is_empty:
            raise ConfigError(f"{name_of(path)}: contains no {model.noun} definition")
    if problems:
        raise report(problems, Layer(), what=", ".join(map(name_of, paths)))
    return list(by_name.values())


def declared_twice[W: Workload](duplicate: Declared[W], first: Origin) -> ConfigProblem:
    """Return the problem for a name that an earlier document already declared."""
    is_above = first.name == duplicate.origin.name and first.line < duplicate.origin.line
    message = f"{duplicate.service.name} is in {f'line {first.line}' if is_above else first}, too"
    return ConfigProblem(
        ("name",), message, f"each {duplicate.service.noun} once", origin=duplicate.origin
    )


def _read[W: Workload](path: str, model: type[W]) -> Iterator[Declared[W] | ConfigProblem]:
    """Yield the services of one file, and its problems."""
    variables = FileVars()
    for item in read(path):
        if isinstance(item, ConfigProblem):
            yield item
        else:
            yield from item.expand(variables) or checked(item, model)


def checked[W: Workload](
    document: Document, model: type[W]
) -> Iterator[Declared[W] | ConfigProblem]:
    """Validate an expanded document; yield its service, or its problems."""
    data, places, path, unread, env_files, env_lines = document
    if model.noun == "job" and is_null(data.get("kind")):
        expected = "kind: job; use `zlayerd service apply` for a service"
        yield ConfigProblem(("kind",), "missing", expected, origin=places[()])
        return
    try:
        service = model.model_validate(data)
    except ValidationError as error:
        # An unreadable value also fails validation as missing; report it only once.
        problems = problems_of(error, model, data, Layer(data, places))
        yield from (problem for problem in problems if problem.path not in unread)
    else:
        resolved = resolve_local_paths(service, Path(path).parent, places)
        files = (path, *map(str, env_files))
        if isinstance(resolved, ConfigProblem):
            yield resolved
        elif errors := [*unbraced_references(env_lines)]:
            origin = places.get(("env_file",), places[()])
            yield from (ConfigProblem(("env_file",), error, origin=origin) for error in errors)
        else:
            warnings = env_warnings(env_lines, given_variables(resolved)) if env_lines else []
            yield Declared(resolved, places, files, warnings)

"""Translates pydantic's errors in a service or job file into actionable problems."""

import functools
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, get_args

from pydantic import BaseModel, ValidationError

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.field_errors import ERROR_TYPE
from zlayer_native.model.reporting.origins import Layer, Path, look_up
from zlayer_native.model.reporting.problems import (
    PROBLEMS_MAX,
    ConfigProblem,
    place_of,
    shown,
    unknown_key,
)
from zlayer_native.model.workload import spellings

#: The keys that only jobs have, and the keys that only services have.
OWN_KEYS = {
    "job": (
        "count", "each", "parallel", "retries", "requeue_on", "backoff", "timeout", "priority",
        "preemptible", "gang", "schedule", "needs_end", "needs_tasks", "keep_runs", "keep_for",
        "temporary", "keep_results_for", "outputs", "checkpoint", "interactive", "wait_for_reader",
        "requeue", "serial_group",
    ),
    "service": (
        "replicas", "singleton", "attached", "aliases", "hostname", "publish", "health", "route",
        "certificates", "restart", "update", "disposable",
    ),
}  # fmt: skip
#: For a key of jobs, the key that services use instead, and vice versa.
_COUNTERPARTS = {
    "count": "replicas",
    "parallel": "update.parallel",
    "retries": "restart",
    "backoff": "restart",
    "timeout": "health.timeout or stop.timeout",
    "restart": "retries and backoff",
}

_SHAPES = ("model_type", "model_attributes_type", "dict_type")
#: pydantic's last path element for an error in a map's key.
_KEY_MARKER = "[key]"


def problems_of(
    error: ValidationError, root: type[BaseModel], data: Mapping[str, Any], layer: Layer
) -> list[ConfigProblem]:
    """Return the problems with their origins; at most one more than a report shows.

    Args:
        error: error that the validation of `data` raised.
        root: model of the whole file.
        data: data that was validated.
        layer: supplies the origins of the values.
    """
    details = error.errors(include_url=False, include_input=False)[: PROBLEMS_MAX + 1]
    problems = [
        _problem(detail["loc"], detail["type"], detail["msg"], detail.get("ctx", {}), root, data)
        for detail in details
    ]
    return [replace(problem, origin=place_of(problem, layer)) for problem in problems]


def _problem(
    path: Path,
    kind: str,
    message: str,
    context: Mapping[str, Any],
    root: type[BaseModel],
    data: Mapping[str, Any],
) -> ConfigProblem:
    if path and path[-1] == _KEY_MARKER:
        path = path[:-1]
    if kind == ERROR_TYPE:
        sibling = context["sibling"]
        sibling_path = (*path[:-1], sibling) if sibling else None
        return ConfigProblem(path, context["problem"], context["expected"], sibling=sibling_path)
    block = _block_at(root, path[:-1], data) if path else None
    noun = getattr(root, "noun", "service")
    if kind == "missing":
        needs = f"every {noun}" if block is root else "the block"
        return ConfigProblem(path, "missing", f"a value, {needs} needs it")
    if kind == "extra_forbidden" and block is not None:
        if block is root and (problem := _of_other_kind(path, noun)):
            return problem
        known, key = tuple(block.model_fields), str(path[-1])
        elsewhere = {} if key in known else _places(root, noun)
        owner = f"a {noun}" if block is root else f"the block {path[-2]}"
        if ours := spellings.our_key(path, noun, has_image="image" in data):
            return ConfigProblem(path, f"unknown key, did you mean {ours}?", f"a key of {owner}")
        return ConfigProblem(path, *unknown_key(key, known, owner=owner, elsewhere=elsewhere))
    value = look_up(data, path)
    if kind in _SHAPES:
        example = f", such as {spellings.MAPS[path]}" if path in spellings.MAPS else ""
        return ConfigProblem(path, f"got {shown(value)}", f"a block of keys{example}")
    if kind == "tuple_type":
        meant = spellings.as_words(value) if path == ("args",) else None
        return ConfigProblem(path, f"got {shown(value)}", f"a list: {meant}" if meant else "a list")
    return ConfigProblem(path, f"got {shown(value)}: {message}")


def _of_other_kind(path: Path, noun: str) -> ConfigProblem | None:
    """Return the problem of a job's key in a service, or of a service's key in a job."""
    key = str(path[0])
    instead = _COUNTERPARTS.get(key)
    if noun == "job":
        if key not in OWN_KEYS["service"] or spellings.our_key(path, "job"):
            return None
        return ConfigProblem(path, "only a service has it", instead or "a job without it")
    if key in OWN_KEYS["job"]:
        expected = f"kind: job, or {instead} for a service" if instead else "kind: job"
        return ConfigProblem(path, "only a job has it", expected)
    if not spellings.our_key(path, "service") and (ours := spellings.our_key(path, "job")):
        return ConfigProblem(path, f"only a job has it, as {ours}", f"kind: job, and {ours}")
    return None


def _block_at(root: type[BaseModel], path: Path, data: Mapping[str, Any]) -> type[BaseModel] | None:
    """Return the model at a path, which may be that of a volume below its name."""
    if len(path) == 2 and path[0] == "volumes":
        volume: type[BaseModel] = get_args(root.model_fields["volumes"].annotation)[1]
        return volume
    return registry.model_at(root, path, data)


@functools.cache
def _places(root: type[BaseModel], noun: str) -> dict[str, str]:
    """Return the block that each key of the file belongs to, worded for messages."""
    places: dict[str, list[str]] = {}
    for key in root.model_fields:
        block = registry.model_at(root, (key,), {})
        for inner in block.model_fields if block else ():
            places.setdefault(inner, []).append(f"the block {key}")
    homes = {key: " and to ".join(blocks) for key, blocks in places.items()}
    return homes | dict.fromkeys(root.model_fields, f"the top of the {noun}")

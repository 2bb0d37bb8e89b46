"""Translation of pydantic's errors into problems that a person can act on."""

import functools
from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from zlayer_native.errors import ConfigError
from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.field_errors import ERROR_TYPE
from zlayer_native.model.reporting.origins import Layer, look_up
from zlayer_native.model.reporting.problems import (
    PROBLEMS_MAX,
    ConfigProblem,
    place_of,
    report,
    shown,
    unknown_key,
)

#: Pydantic's error types for a value of the wrong shape, and the shape that is expected.
_SHAPES = {
    "tuple_type": "a list",
    "model_type": "a block of keys",
    "model_attributes_type": "a block of keys",
    "dict_type": "a block of keys",
}


def as_config_error(
    error: ValidationError, root: type[BaseModel], data: Mapping[str, Any]
) -> ConfigError:
    """Return the error for a model built from Python values, which has keys but no origins."""
    layer = Layer()
    return report(problems_of(error, root, data, layer), layer, what=root.__name__)


def problems_of(
    error: ValidationError, root: type[BaseModel], data: Mapping[str, Any], layer: Layer
) -> list[ConfigProblem]:
    """Return the problems in the order of a report; at most one more than a report shows.

    Args:
        error: error that the validation of `data` raised.
        root: model that was validated.
        data: data that was validated.
        layer: supplies the origins of the values.
    """
    details = error.errors(include_url=False, include_input=False)
    # Sort before explaining: a hostile file has thousands of errors, and suggestions are slow.
    details.sort(key=lambda detail: place_of(ConfigProblem(detail["loc"], ""), layer).sort_key())
    return [_problem(detail, root, data) for detail in details[: PROBLEMS_MAX + 1]]


def _problem(detail: ErrorDetails, root: type[BaseModel], data: Mapping[str, Any]) -> ConfigProblem:
    path, context = detail["loc"], detail.get("ctx", {})
    if detail["type"] == ERROR_TYPE:
        sibling = (*path[:-1], context["sibling"]) if context["sibling"] else None
        return ConfigProblem(path, context["problem"], context["expected"], sibling=sibling)
    kind, message = context.get("native", detail["type"]), context.get("message", detail["msg"])
    block = registry.model_at(root, path[:-1], data) if path else None
    if kind == "extra_forbidden" and block is not None:
        known = tuple(block.model_fields)
        text, expected = unknown_key(
            str(path[-1]), known, owner=_owner(block), elsewhere=_keys_of_other_blocks(block)
        )
        return ConfigProblem(path, text, expected)
    if kind == "missing" and block is not None:
        return ConfigProblem(path, "missing", f"a value, {_owner(block)} needs it")
    value = look_up(data, path)
    if kind in _SHAPES:
        return ConfigProblem(path, f"got {shown(value)}", _SHAPES[kind])
    return ConfigProblem(path, f"got {shown(value)}: {message}")


def _owner(block: type[BaseModel]) -> str:
    """Return a block's name for messages."""
    if registry.is_mode(block):
        return registry.mode_phrase(block)
    title, _ = registry.blocks().get(block, ("a peer", ""))
    return title


@functools.cache
def _keys_of_other_blocks(block: type[BaseModel]) -> dict[str, str]:
    """Return the keys that other blocks have, and where they belong."""
    homes: dict[str, str] = {}
    for model, (_, place) in registry.blocks().items():
        homes |= dict.fromkeys(model.model_fields, place)
    modes = registry.modes().values()
    for key in {key for cls in modes for key in cls.model_fields}:
        inside = registry.is_mode(block)
        homes[key] = registry.owners(key) if inside else "the block cluster"
    return {key: owner for key, owner in homes.items() if key not in block.model_fields}

"""Add to a model's JSON schema the other scalar types that its validators convert.

pydantic describes the value that a field keeps, such as text. A request may also have `8080` or
`true` there. Each field is tried with a few values, so that the schema follows the validators.
The added types are `writeOnly`: responses never have them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pydantic import BaseModel, ValidationError

Schema = dict[str, Any]

#: Values of each JSON type. A field takes the type if it accepts one of them.
_SAMPLES: dict[str, tuple[object, ...]] = {
    "number": (0.5, 1.5),
    "integer": (0, 1, 600, 2**20),
    "boolean": (True, False),
}
#: Keys for a sample in a mapping: any name, and a source of `files`.
_KEYS = ("a", "text")
#: An unknown field. Its error keeps the checks of the whole model from running.
_UNKNOWN = "?"


def add_coercions(schema: Schema, model: type[BaseModel]) -> None:
    """Widen the fields of `schema`, which describes `model`."""
    for name, field in schema["properties"].items():
        _widen(field, lambda value, name=name: _accepts(model, name, value))


def without_coercions(document: Any) -> Any:
    """Return a schema or a whole document with only the types that responses have."""
    match document:
        case {"anyOf": [*options, {"writeOnly": True}], **rest}:
            kept = {"anyOf": options} if options[1:] else options[0]
            return without_coercions(kept | rest)
        case dict():
            return {key: without_coercions(value) for key, value in document.items()}
        case list():
            return [*map(without_coercions, document)]
    return document


def _accepts(model: type[BaseModel], name: str, value: object) -> bool:
    try:
        model.model_validate({name: value, _UNKNOWN: 0})
    except ValidationError as error:
        return not any(problem["loc"][:1] in ((), (name,)) for problem in error.errors())
    return True


def _widen(schema: Schema, accepts: Callable[[object], bool]) -> None:
    options = schema.get("anyOf", [schema])
    for option in options:
        if isinstance(items := option.get("items"), dict):
            _widen(items, lambda value: accepts([value]))
        if isinstance(values := option.get("additionalProperties"), dict):
            _widen(values, lambda value: any(accepts({key: value}) for key in _KEYS))
    described = {option.get("type") for option in options}
    if "string" not in described:
        return
    taken = [kind for kind, samples in _SAMPLES.items() if any(map(accepts, samples))]
    if "number" in (*taken, *described):
        described.add("integer")
    if added := [kind for kind in taken if kind not in described]:
        if "anyOf" not in schema:
            rules = [key for key in schema if key not in ("description", "default", "deprecated")]
            schema["anyOf"] = [{key: schema.pop(key) for key in rules}]
        schema["anyOf"].append({"type": added, "writeOnly": True})

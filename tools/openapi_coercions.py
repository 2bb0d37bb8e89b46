"""Describe the other scalar types that a request may have in a text field.

pydantic describes the value that a field keeps, such as text. A request may also have `8080` or
`true` there. Each field is tried with a few values, so that the schema follows the validators.
Responses never have those types, so a schema that requests widen gets a copy, named `…Input`.
"""

import json
import re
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
_SUFFIX = "Input"
_REFERENCE = re.compile(r'(?<="#/components/schemas/)\w+')


def add_coercions(schema: Schema, model: type[BaseModel]) -> None:
    """Widen the fields of `schema`, which describes `model`."""
    for name, field in schema["properties"].items():
        _widen(field, lambda value, name=name: _accepts(model, name, value))


def add_request_schemas(document: Schema, widened: dict[str, Schema]) -> None:
    """Make the request bodies refer to copies of the schemas that `widened` changes."""
    schemas = document["components"]["schemas"]
    copied = {name for name, schema in widened.items() if schema != schemas[name]}
    while referring := {
        name
        for name in widened.keys() - copied
        if copied.intersection(_REFERENCE.findall(json.dumps(widened[name])))
    }:
        copied |= referring
    names = {name: name + _SUFFIX for name in copied}
    copies = {names[name]: _with_references(widened[name], names) for name in copied}
    document["components"]["schemas"] = dict(sorted((schemas | copies).items()))
    for operations in document["paths"].values():
        for operation in operations.values():
            if "requestBody" in operation:
                operation["requestBody"] = _with_references(operation["requestBody"], names)


def without_request_schemas(document: Schema) -> Schema:
    """Return the document with only the types that fields keep."""
    schemas = document["components"]["schemas"]
    names = {name + _SUFFIX: name for name in schemas}
    kept = {name: schema for name, schema in schemas.items() if name not in names}
    components = document["components"] | {"schemas": kept}
    return _with_references(document | {"components": components}, names)


def _with_references(schema: Schema, names: dict[str, str]) -> Schema:
    """Return a copy of `schema` that refers to the new `names`."""
    text = _REFERENCE.sub(lambda match: names.get(match[0], match[0]), json.dumps(schema))
    return dict(json.loads(text))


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
        schema["anyOf"].extend({"type": kind} for kind in added)

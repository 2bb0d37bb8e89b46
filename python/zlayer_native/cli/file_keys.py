"""The keys of service and job files, for `zlayerd explain` and for the manual's table."""

import json
import re
from collections.abc import Iterator
from typing import NamedTuple, TypedDict, cast

from pydantic import BaseModel

from zlayer_native.model.reporting.registry import model_at
from zlayer_native.node.config.display.docstrings import attributes


class FileKey(NamedTuple):
    """A key, as its model's docstring describes it.

    Attributes:
        key: its path, such as `health.every`.
        default: as a file would have it; empty if there is none.
        meaning: what it does; empty for a block that is described by its own keys alone.
    """

    key: str
    default: str
    meaning: str


class _Schema(TypedDict, total=False):
    """The keywords of a JSON schema that describe a type."""

    type: str
    anyOf: list[_Schema]
    enum: list[object]
    const: object
    default: object
    items: _Schema | bool
    properties: dict[str, _Schema]
    additionalProperties: _Schema | bool


def file_keys(model: type[BaseModel], above: str = "") -> Iterator[FileKey]:
    """Yield the keys of a model, each block before its own keys.

    Raises:
        LookupError: a key has no description.
    """
    meanings = attributes(model)
    for key, field in model.model_fields.items():
        default = field.get_default(call_default_factory=True)
        if isinstance(default, BaseModel):
            yield FileKey(f"{above}{key}", "", "")
        elif key in meanings:
            yield FileKey(
                f"{above}{key}", _format_default(default), meanings[key].removesuffix(".")
            )
        else:
            raise LookupError(f"{model.__name__}: describe `{key}` below `Attributes:`")
        if block := model_at(model, (key,), {}):
            yield from file_keys(block, f"{above}{key}.")


def key_types(model: type[BaseModel], above: str = "") -> dict[str, str]:
    """Return the type of each key, such as `[string, ...]`, by the key's path."""
    schema = cast("_Schema", model.model_json_schema())
    types = {}
    for key, field in schema["properties"].items():
        types[f"{above}{key}"] = _type_of(field)
        if block := model_at(model, (key,), {}):
            types |= key_types(block, f"{above}{key}.")
    return types


def _type_of(schema: _Schema) -> str:
    """Describe a JSON schema in the terms of a YAML file."""
    if "anyOf" in schema:
        choices = [_type_of(item) for item in schema["anyOf"] if item.get("type") != "null"]
        return " or ".join(dict.fromkeys(choices))
    if words := schema.get("enum") or ("const" in schema and [schema["const"]]):
        return " or ".join(f"`{word}`" for word in words)
    if isinstance(items := schema.get("items"), dict):
        return f"[{_type_of(items)}, ...]"
    if isinstance(values := schema.get("additionalProperties"), dict):
        return f"{{NAME: {_type_of(values)}, ...}}"
    kind = schema.get("type", "object")
    if kind == "string" and re.fullmatch(r"[0-9.]+(ms|[smhd])", str(schema.get("default"))):
        return "duration, such as 30s or 5m"
    return {"boolean": "`true` or `false`", "object": "{KEY: VALUE, ...}"}.get(kind, kind)


def _format_default(default: object) -> str:
    if isinstance(default, str):
        return default
    return json.dumps(default) if isinstance(default, int | float | dict) else ""

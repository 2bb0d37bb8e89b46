"""Where the values of a type can be split, according to its pydantic schema."""

import functools
from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel, TypeAdapter
from pydantic_core import SchemaSerializer, SchemaValidator, core_schema

from zlayer_native.library.replicated.state.codec import Codec
from zlayer_native.library.replicated.state.pieces import Kind

type _Schema = Mapping[str, Any]

_ANY: _Schema = core_schema.any_schema()
#: Any other key in the schema of a list or dictionary, such as `max_length`, concerns all items.
_PLAIN_KEYS = frozenset(
    ["type", "ref", "metadata", "strict", "items_schema", "keys_schema", "values_schema"]
)
#: Keys of a model's schema that make the model more than its fields.
_MODEL_HOOKS = ("custom_init", "post_init", "root_model", "serialization")
#: Keys that tie the JSON form of a field to its model.
_FIELD_HOOKS = ("is_field_serializer", "serialization_exclude", "serialization_exclude_if")


class Shape:
    """A type in a state. Its values can be split unless a validator or serializer needs them whole.

    Args:
        schema: the type's core schema.
        definitions: the schemas that it may refer to.
        config: the core configuration of the model that the type occurs in.
    """

    def __init__(self, schema: _Schema, definitions: Mapping[str, _Schema], config: Any) -> None:
        self._schema = schema
        self._definitions = definitions
        self._config = config
        while schema["type"] in ("default", "nullable", "definition-ref"):
            if "serialization" in schema:
                break
            schema = (
                definitions[schema["schema_ref"]] if "schema_ref" in schema else schema["schema"]
            )
        self._inner = schema

    @functools.cached_property
    def codec(self) -> Codec:
        """The JSON form of a value, and of a run of its items."""
        schema: Any = {
            "type": "definitions",
            "schema": self._schema,
            "definitions": list(self._definitions.values()),
        }
        return Codec(SchemaValidator(schema, self._config), SchemaSerializer(schema, self._config))

    @functools.cached_property
    def kinds(self) -> dict[type, Kind]:
        """How values are split, by their exact type."""
        schema = self._inner
        if schema["type"] == "model":
            return {self.model: "model"} if _is_only_fields(schema) else {}
        if not _PLAIN_KEYS.issuperset(schema):
            return {}
        containers: dict[type, Kind] = {list: "list", dict: "dict"}
        return {cls: kind for cls, kind in containers.items() if schema["type"] in (kind, "any")}

    @property
    def model(self) -> type[BaseModel]:
        """The class of a model."""
        model: type[BaseModel] = self._inner["cls"]
        return model

    @functools.cached_property
    def fields(self) -> dict[str, Shape]:
        """The shapes of a model's fields."""
        return {
            name: Shape(field["schema"], self._definitions, self._inner.get("config"))
            for name, field in self._inner["schema"]["fields"].items()
        }

    @functools.cached_property
    def item(self) -> Shape:
        """The shape of a list's items, or of a dictionary's values."""
        schema = self._inner.get("items_schema") or self._inner.get("values_schema") or _ANY
        return Shape(schema, self._definitions, self._config)

    @functools.cached_property
    def key_codec(self) -> Codec:
        """The JSON form of `{key: None}`, for a dictionary's key."""
        schema = core_schema.dict_schema(self._inner.get("keys_schema"), core_schema.none_schema())
        return Shape(schema, self._definitions, self._config).codec

    def child(self, kind: Kind, name: str) -> Shape:
        """Return the shape of an `Item` of a split value."""
        return self.fields[name] if kind == "model" else self.item


@functools.lru_cache(maxsize=256)
def shape_of(model: type[BaseModel]) -> Shape:
    """Return the shape of a whole state."""
    adapter = TypeAdapter(model)
    adapter.rebuild()
    schema: _Schema = adapter.core_schema
    definitions = {}
    if schema["type"] == "definitions":
        definitions = {definition["ref"]: definition for definition in schema["definitions"]}
        schema = schema["schema"]
    shape = Shape(schema, definitions, None)
    shape.codec = Codec(adapter.validator, adapter.serializer)
    return shape


def _is_only_fields(model: _Schema) -> bool:
    """Whether a model's fields can be converted one by one, and then put together."""
    return (
        model["schema"]["type"] == "model-fields"
        and model["cls"].model_config.get("extra") != "allow"
        and not any(map(model.get, _MODEL_HOOKS))
        and not _needs_model(list(model["schema"]["fields"].values()))
    )


def _needs_model(schema: object) -> bool:
    """Whether a part of a field's schema may read the model, or the other fields."""
    if isinstance(schema, list | tuple):
        return any(map(_needs_model, schema))
    if not isinstance(schema, dict) or schema.get("type") == "model":
        return False
    return (
        schema.get("type") == "with-info"
        or any(map(schema.get, _FIELD_HOOKS))
        or any(_needs_model(part) for key, part in schema.items() if key != "default")
    )

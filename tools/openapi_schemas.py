"""JSON schemas of the package's types, for `gen_openapi.py`.

A field's description is the comment `#:` above it, the string below it, or its line below
`Attributes:`.
"""

import ast
import contextlib
import inspect
import itertools
import re
import textwrap
from typing import Any

import typing_extensions
from openapi_coercions import add_coercions
from pydantic import TypeAdapter
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue

from zlayer_native.api.messages.fields import Expected
from zlayer_native.node.config.display.docstrings import attributes

_PREFIX = "#/components/schemas/"

_COMMENT = re.compile(r"((?:^ +#:.*\n)+) +(\w+): ", re.MULTILINE)


class _Generator(GenerateJsonSchema):
    """Makes schemas with descriptions of fields, and without titles that repeat their names."""

    def field_title_should_be_set(self, schema: Any) -> bool:
        return False

    def default_schema(self, schema: Any) -> JsonSchemaValue:
        made = super().default_schema(schema)
        if made.get("default", "") is None and "type" in made:
            del made["default"]  # It stands for a field that is left out: null would be refused.
        return made

    def function_wrap_schema(self, schema: Any) -> JsonSchemaValue:
        made = super().function_wrap_schema(schema)
        expected = getattr(schema["function"]["function"], "__self__", None)
        if isinstance(expected, Expected) and made.get("type") == "string" and "enum" not in made:
            made["description"] = f"Expected: {expected.text}."
        return made

    def typed_dict_schema(self, schema: Any) -> JsonSchemaValue:
        return _described(super().typed_dict_schema(schema), schema["cls"])

    def model_schema(self, schema: Any) -> JsonSchemaValue:
        return _described(super().model_schema(schema), schema["cls"])


class _RequestGenerator(_Generator):
    """Also describes the numbers and booleans that a request may have in text fields."""

    def model_schema(self, schema: Any) -> JsonSchemaValue:
        made = super().model_schema(schema)
        add_coercions(made, schema["cls"])
        return made


def _described(schema: JsonSchemaValue, cls: type) -> JsonSchemaValue:
    schema["description"], _, _ = prose(cls).partition("\n\nAttributes:")
    schema.pop("title", None)
    models = getattr(cls, "model_fields", {})
    for name, text in _fields(cls).items():
        shown = models[name].alias or name if name in models else name
        if shown in schema["properties"]:
            field = schema["properties"][shown]
            field["description"] = f"{text} {field.get('description', '')}".strip()
    for each in (schema, *schema["properties"].values()):
        if each.get("description", "").startswith("Deprecated:"):
            each["deprecated"] = True
    return schema


def _fields(cls: type) -> dict[str, str]:
    """Descriptions of a class's fields, inherited ones too."""
    if not cls.__module__.startswith("zlayer_native"):
        return {}
    found: dict[str, str] = {}
    for base in reversed(typing_extensions.get_original_bases(cls)):  # The first base wins.
        found |= _fields(base)
    if source := _class_source(cls):
        for comment, name in _COMMENT.findall(source):
            found[name] = " ".join(comment.replace("#:", "").split())
        for pair in itertools.pairwise(ast.parse(source).body[0].body):
            match pair:
                case ast.AnnAssign(target=ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                    found[name] = " ".join(text.split())
    return found | attributes(cls)


def _class_source(cls: type) -> str:
    """Return the `class` statement; empty for a class that a call made, such as a TypedDict."""
    with contextlib.suppress(OSError):
        source = textwrap.dedent(inspect.getsource(cls))
        # Such a class can inherit its first line's number, which then points at other code.
        if re.search(rf"^class {re.escape(cls.__name__)}\b", source, re.MULTILINE):
            return source
    return ""


def prose(documented: object) -> str:
    """Return the object's own docstring, with each paragraph in one line."""
    paragraphs = inspect.cleandoc(documented.__doc__ or "").split("\n\n")
    return "\n\n".join(" ".join(text.split()) for text in paragraphs)


class Schemas:
    """Schemas of types, and the definitions that they share."""

    def __init__(self) -> None:
        self.definitions: dict[str, JsonSchemaValue] = {}
        #: The definitions that request bodies use, with all types that they accept.
        self.request_definitions: dict[str, JsonSchemaValue] = {}

    def of(self, kind: Any) -> JsonSchemaValue:
        """Return the schema of a type; that of a class refers to its definition."""
        return _generate(kind, _Generator, self.definitions)

    def of_body(self, kind: Any) -> JsonSchemaValue:
        """Like `of`, for the body of a request."""
        _generate(kind, _RequestGenerator, self.request_definitions)
        return self.of(kind)

    def fields_of(self, kind: type) -> dict[str, JsonSchemaValue]:
        """Return the schemas of a class's fields, without a definition of the class."""
        definition = self.definitions.pop(self.of(kind)["$ref"].removeprefix(_PREFIX))
        fields: dict[str, JsonSchemaValue] = definition.get("properties", {})
        return fields


def _generate(
    kind: Any, generator: type[_Generator], definitions: dict[str, JsonSchemaValue]
) -> JsonSchemaValue:
    """Return the schema of a type, and add the classes that it uses to `definitions`."""
    made = TypeAdapter(list[kind]).json_schema(  # Alone, a class would have no definition.
        ref_template=f"{_PREFIX}{{model}}", schema_generator=generator
    )
    for name, definition in made.get("$defs", {}).items():
        if definitions.setdefault(name, definition) != definition:
            raise ValueError(f"two types have the name {name}: rename one of them")
    items: JsonSchemaValue = made["items"]
    return items

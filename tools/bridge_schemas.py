"""The core's JSON schemas, reduced to what a `TypedDict` can say; for `gen_bridge.py`.

Each variant of a Rust enum with data becomes a type of its own:

* with a tag field, as in `Command`, it has the variant's name or its `title`: `SetDraining`;
* without, it has both names: `VerbScale` is `{"scale": VerbScaleFields}`;
* variants without data are together `Plain` and the enum's name: `PlainVerb`.
"""

import keyword
import textwrap
from typing import Any

Schema = dict[str, Any]

REF = "#/$defs/"
_NULL = {"type": "null"}

# The OpenAPI document has these types with another order of fields than Rust, or without the
# descriptions of some fields. These two tables keep it so; new types need no entry.
_PAGES = ("Nodes", "Clients", "Tokens", "TokenNodes", "ApiTokens", "Values", "Locks", "Events")
_FIRST = {
    **{f"{name}Page": "revision consistency" for name in _PAGES},
    "Event": "class revision at_ms kind node_id node_name",
    "MembersView": "items joining",
    "Node": "connected address ttl_ms next_beat_in_ms lease_remaining_ms last_beat_ago_ms"
    " resources",
    "Token": "jti name created_ms expires_ms role uses_max labels labels_allowed grants revoked",
}
_UNDESCRIBED = {
    "Device": "kind id",
    "Drain": "since_ms",
    "Inventory": "os arch cpu_millicores memory_bytes devices ports",
    "LockView": "name holder owner ttl_ms fence since_ms",
    "LockWaiter": "holder owner ttl_ms",
    "PortRange": "first last",
    "Profile": "os arch version cpu_cores memory_bytes disk_bytes",
}


class Definitions:
    """The schema of each Python type, by name."""

    def __init__(self, read: dict[str, Schema], written: dict[str, Schema]) -> None:
        self.by_name: dict[str, Schema] = {}
        self._read = read
        for name, schema in written.items():
            if name[-1].isdigit() and name.rstrip("0123456789") in written:
                raise _duplicate(name.rstrip("0123456789"))
            self._define(name, read.get(name, schema), schema, is_read=name in read)

    def _add(self, name: str, schema: Schema) -> Schema:
        if name in self.by_name:
            raise _duplicate(name)
        self.by_name[name] = schema
        return {"$ref": REF + name}

    def _define(self, name: str, schema: Schema, written: Schema, *, is_read: bool) -> None:
        if "oneOf" not in schema and "enum" not in schema:
            self._struct(name, schema, written.get("required", []), is_read=is_read)
            return
        variants = schema.get("oneOf", [schema])
        plain = [
            value
            for variant in variants
            if variant["type"] == "string"
            for value in variant.get("enum") or [variant["const"]]
        ]
        literal = {"type": "string", "enum": plain}
        members = [
            self._variant(name, variant, is_read=is_read)
            for variant in variants
            if variant["type"] != "string"
        ]
        if members and plain:
            members.append(self._add(f"Plain{name}", literal))
        self._add(name, ({"anyOf": members} if members else literal) | _described(schema))

    def _variant(self, enum: str, variant: Schema, *, is_read: bool) -> Schema:
        fields = variant["properties"]
        if tags := [key for key, field in fields.items() if "const" in field]:
            if "$ref" in variant:  # Its fields are those of a struct.
                inner = self._read[variant["$ref"].removeprefix(REF)]
                required = variant["required"] + inner.get("required", [])
                variant |= {"properties": fields | inner["properties"], "required": required}
            name = variant.get("title") or _pascal_case(fields[tags[0]]["const"])
            return self._struct(name, variant, [*tags, *variant["required"]], is_read=is_read)
        ((key, content),) = fields.items()
        name = enum + _pascal_case(key)
        if "properties" in content or content.get("additionalProperties") is False:
            order = content.get("required", [])
            content = self._struct(f"{name}Fields", content, order, is_read=is_read)
        return self._struct(name, variant | {"properties": {key: content}}, [], is_read=is_read)

    def _struct(self, name: str, schema: Schema, order: list[str], *, is_read: bool) -> Schema:
        """Add a struct. `order` has the fields that come first: `properties` is alphabetical."""
        given = schema.get("properties", {})
        required = [key for key in schema.get("required", []) if "x-optional" not in given[key]]
        undescribed = _UNDESCRIBED.get(name, "").split()
        fields = {}
        for key in dict.fromkeys([*_FIRST.get(name, "").split(), *order, *given]):
            field = _type(given[key])
            is_omitted = key not in required and "x-optional" not in given[key]
            if not is_read and is_omitted and _NULL in field.get("anyOf", ()):
                field = field["anyOf"][0]  # The core leaves it out in place of writing null.
            fields[key] = field if key in undescribed else field | _described(given[key])
        made = _described(schema)
        # A field such as `class` needs the call syntax, which has no docstrings: a base gets it.
        if reserved := {key: fields.pop(key) for key in list(fields) if keyword.iskeyword(key)}:
            made["allOf"] = [self._add(f"{name}Base", _object(reserved, required))]
        return self._add(name, made | _object(fields, required))


def _object(fields: dict[str, Schema], required: list[str]) -> Schema:
    return {
        "type": "object",
        "properties": fields,
        "required": [key for key in required if key in fields],
        "additionalProperties": False,
    }


def _type(schema: Schema | bool) -> Schema:
    """Return a field's type without formats, bounds, defaults and descriptions."""
    if isinstance(schema, bool):
        return {}
    if "anyOf" in schema:
        return {"anyOf": [_type(member) for member in schema["anyOf"]]}
    if isinstance(schema.get("type"), list):
        return {"anyOf": [_type(schema | {"type": kind}) for kind in schema["type"]]}
    if schema.get("type") == "null":
        return _NULL
    made = {key: schema[key] for key in ("$ref", "type", "const") if key in schema}
    made |= {key: _type(schema[key]) for key in ("items", "additionalProperties") if key in schema}
    if items := schema.get("prefixItems"):
        made["prefixItems"] = [_type(item) for item in items]
        made["minItems"] = made["maxItems"] = len(items)
    return made


def _described(schema: Schema | bool) -> Schema:
    """Return the doc comment as a description, wrapped for a docstring."""
    if isinstance(schema, bool) or not schema.get("description"):
        return {}
    paragraphs = schema["description"].split("\n\n")
    wrapped = (textwrap.fill(text, 90, break_on_hyphens=False) for text in paragraphs)
    return {"description": "\n\n".join(wrapped)}


def _pascal_case(name: str) -> str:
    return name.title().replace("_", "")


def _duplicate(name: str) -> ValueError:
    return ValueError(
        f"two types of the bridge are named {name}: give one of them"
        ' `schemars(rename = "...")`, or `schemars(title = "...")` if it is a variant'
    )

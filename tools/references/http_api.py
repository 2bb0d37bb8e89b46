"""The page of the HTTP API, from its OpenAPI document."""

import json
from collections.abc import Iterator
from typing import Any

from openapi_coercions import without_request_schemas

from references.markdown import table
from zlayer_native.api.document import PATH

_SCHEMAS = "#/components/schemas/"


def page() -> str:
    """Return the page."""
    document = without_request_schemas(json.loads(PATH.read_text()))
    parts = [
        f"# HTTP API\n\n{document['info']['description']}\n\n"
        "A server answers `GET /api/v1/openapi.json` with this as an OpenAPI document, for client"
        " generators.\n\n"
    ]
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            parts += _of_operation(f"{method.upper()} {path}", operation)
    errors = document["components"]["responses"].items()
    parts.append("## Errors\n\n")
    parts.append(table(("status", "meaning"), ((n, found["description"]) for n, found in errors)))
    parts.append("## Types\n\n")
    for name, schema in document["components"]["schemas"].items():
        if not schema.get("deprecated"):
            parts += _of_type(name, schema)
    return "".join(parts)


def _of_operation(title: str, operation: dict[str, Any]) -> Iterator[str]:
    scopes = [scope for each in operation["security"] for scope in each.get("token", ["monitor"])]
    yield f"## `{title}`\n\n{operation['summary']}.\n\n"
    if "description" in operation:
        yield f"{operation['description']}\n\n"
    yield f"Needs a token of scope `{scopes[-1]}`.\n\n" if scopes else "Needs no token.\n\n"
    if "x-consistency" in operation:
        kind = operation["x-consistency"]
        yield f"[Consistency](http.md#consistency-of-reads): `{kind}`.\n\n"
    yield table(
        ("parameter", "type", "meaning"),
        (
            (f"`{each['name']}`", _kind(each["schema"]), each.get("description", "in the path"))
            for each in operation["parameters"]
        ),
    )
    if "requestBody" in operation:
        yield f"Body: {_content(operation['requestBody'])}.\n\n"
    for status, answer in operation["responses"].items():
        if "content" in answer:
            yield f"Answer {status}: {_content(answer)}.\n\n"


def _content(answer: dict[str, Any]) -> str:
    kinds = answer["content"].items()
    return ", or ".join(f"{_kind(found['schema'])} as `{media}`" for media, found in kinds)


def _of_type(name: str, schema: dict[str, Any]) -> Iterator[str]:
    yield f"### {name}\n\n{schema.get('description', '')}\n\n"
    if "properties" not in schema:
        yield f"{_kind(schema)}\n\n"
    yield table(
        ("field", "type", "meaning"),
        (
            (f"`{field}`", _kind(found), found.get("description", ""))
            for field, found in schema.get("properties", {}).items()
            if not found.get("deprecated")
        ),
    )


def _kind(schema: dict[str, Any]) -> str:
    """Name the type of a schema, with links to the types of this page."""
    if "$ref" in schema:
        name = schema["$ref"].removeprefix(_SCHEMAS)
        return f"[{name}](#{name.lower()})"
    if "anyOf" in schema or "oneOf" in schema:
        return " or ".join(_kind(each) for each in schema.get("anyOf") or schema["oneOf"])
    if "const" in schema:
        return f"`{json.dumps(schema['const'])}`"
    if "enum" in schema:
        return ", ".join(f"`{each}`" for each in schema["enum"])
    if schema.get("type") == "array":
        return f"list of {_kind(schema.get('items', {}))}"
    if isinstance(schema.get("additionalProperties"), dict):
        return f"object of {_kind(schema['additionalProperties'])}"
    return str(schema.get("type", "any"))

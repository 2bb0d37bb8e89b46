"""The overloads of `admin_request`, from the declarations in Rust; for `gen_bridge.py`."""

from collections.abc import Mapping, Sequence

from bridge_schemas import REF, Schema

_SCALARS = {"boolean": "bool", "integer": "int", "null": "None", "number": "float", "string": "str"}

_MODULE = '''"""The response type of each admin request.

{notice}
"""

from typing import Protocol, overload

lazy from {package} import {modules}


class AdminOverloads(Protocol):
    """Gives the responses of `_send_admin_request` their types."""

{overloads}
    async def admin_request(self, request: admin.AdminRequest) -> object:
        """Send a request to the server that handles it, and return the response."""
        return await self._send_admin_request(request)

    async def _send_admin_request(self, request: admin.AdminRequest) -> object: ...
'''


def source(
    responses: Sequence[tuple[str, Schema]], homes: Mapping[str, str], package: str, notice: str
) -> str:
    """Return the module's source. Unused imports are left for ruff to remove.

    Args:
        responses: name of each request, and the schema of its response.
        homes: the module of each generated type.
        package: the package of those modules.
        notice: the line that marks a generated file.
    """
    overloads = (
        f"    @overload\n    async def admin_request(self, request: admin.AdminRequest{request})"
        f" -> {_annotation(schema, homes)}: ..."
        for request, schema in responses
    )
    return _MODULE.format(
        notice=notice,
        package=package,
        modules=", ".join(sorted(set(homes.values()))),
        overloads="\n".join(overloads),
    )


def _annotation(schema: Schema, homes: Mapping[str, str]) -> str:
    """Return the Python type of a schema."""
    if "$ref" in schema:
        name = schema["$ref"].removeprefix(REF)
        return f"{homes[name]}.{name}"
    if "anyOf" in schema:
        return " | ".join(_annotation(member, homes) for member in schema["anyOf"])
    if "prefixItems" in schema:
        return f"tuple[{', '.join(_annotation(item, homes) for item in schema['prefixItems'])}]"
    if "items" in schema:
        return f"list[{_annotation(schema['items'], homes)}]"
    if "additionalProperties" in schema:
        return f"dict[str, {_annotation(schema['additionalProperties'], homes)}]"
    kinds = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    return " | ".join(_SCALARS[kind] for kind in kinds)

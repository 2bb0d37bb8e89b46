"""Generates the OpenAPI document of the HTTP API; `--check` fails if what is committed differs.

All of it comes from the routes: paths, methods and scopes from `api/routes/app.py`, the rest from
the handlers' signatures and docstrings.
"""

import argparse
import json
import sys
from http import HTTPStatus
from typing import Any, Union, get_args, get_origin
from unittest.mock import Mock

from openapi_coercions import add_request_schemas
from openapi_schemas import Schemas, prose

# isort: split
from zlayer_native.api import ApiOptions, Scope, create_app
from zlayer_native.api.document import PATH
from zlayer_native.api.messages.consistency import HEADER, Consistency, Reads
from zlayer_native.api.messages.parsing import Parameters
from zlayer_native.api.messages.problem import ProblemDocument, ProblemResponse
from zlayer_native.api.middleware import OPEN_PATHS
from zlayer_native.api.routing import ApiRoute
from zlayer_native.api.security.access import Reach
from zlayer_native.model.limits import KEY_BYTES_MAX
from zlayer_native.model.scalars.labels import NAME_PATTERN
from zlayer_native.model.scalars.projects import PROJECT_PATTERN

_INFO = {
    "title": "zlayer-native",
    "version": "1",
    "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
    "description": "The HTTP API of a server. Every GET route also supports HEAD. Responses may"
    " gain new fields: ignore those that you do not know. Unknown request parameters and fields"
    " are rejected. In a request, some text fields also take a number or a boolean.",
}
_TOKEN = {
    "type": "http",
    "scheme": "bearer",
    "description": "An API token, such as the one in `<data_dir>/admin.token`. It has one of the"
    " scopes monitor, read, operate and admin; each includes those before it. A token that"
    " is limited to a project reaches only the operations with `x-project-tokens`.",
}
_MONITOR_TOKEN = {
    "type": "http",
    "scheme": "bearer",
    "description": "An API token with the lowest scope, monitor.",
}

_PROJECT = {
    "name": "project",
    "in": "query",
    "description": "The project; defaults to that of the token.",
    "schema": {"type": "string", "pattern": f"^{PROJECT_PATTERN}$"},
}

#: Schemas of the parameters in paths.
_IN_PATHS: dict[str, dict[str, Any]] = {
    "node_id": {"type": "integer", "minimum": 1, "exclusiveMaximum": 10**18},
    "server_id": {"type": "integer", "minimum": 1, "maximum": 999},
    "version": {"type": "integer", "minimum": 1, "exclusiveMaximum": 2**63},
    "jti": {"type": "string", "pattern": "^[0-9a-f]{32}$"},
    "sha256": {"type": "string", "pattern": "^[0-9a-f]{64}$"},
    "key": {"type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX},
    "lock": {"type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX},
    "volume": {"type": "string", "minLength": 1},
    "name": {"type": "string", "pattern": f"^{NAME_PATTERN}$"},
}

#: What errors mean, wherever they come.
_ERRORS = {
    400: "The request is invalid: `detail` names the parameter or field.",
    401: "The token is missing or invalid.",
    403: "The token's scope does not allow the request, or it is a cross-site browser request.",
    404: "The resource does not exist.",
    409: "The cluster rejected the request; nothing was changed.",
    413: "The body is too large.",
    421: "The server does not accept this `Host` header.",
    429: "Too many concurrent requests; nothing was changed.",
    500: "Internal server error; see the server's log.",
    503: "Temporarily unavailable: `code` says why, and whether the request may have taken effect.",
}


def document() -> dict[str, Any]:
    """Return the OpenAPI document of all routes."""
    app = create_app(Mock(), Mock(), Mock(), ApiOptions())
    schemas = Schemas()
    paths: dict[str, Any] = {}
    for route in (route for route in app.routes if isinstance(route, ApiRoute)):
        paths.setdefault(route.path_format, {})[route.method.lower()] = _operation(route, schemas)
    problem = {ProblemResponse.media_type: {"schema": schemas.of(ProblemDocument)}}
    components = {
        "responses": {str(n): {"description": _ERRORS[n], "content": problem} for n in _ERRORS},
        "schemas": dict(sorted(schemas.definitions.items())),
        "securitySchemes": {"token": _TOKEN, "monitorToken": _MONITOR_TOKEN},
    }
    made = {"openapi": "3.1.0", "info": _INFO, "paths": paths, "components": components}
    add_request_schemas(made, schemas.request_definitions)
    return made


def _operation(route: ApiRoute, schemas: Schemas) -> dict[str, Any]:
    summary, _, description = prose(route.handler).partition("\n\n")
    tag = route.handler.__module__.rpartition(".")[2]
    operation: dict[str, Any] = {
        "operationId": f"{tag}_{route.handler.__name__}",
        "tags": [tag],
        "summary": summary.removesuffix("."),
        "security": _security(route.needed),
        "parameters": _parameters(route, schemas),
        "responses": _answers(route, schemas) | _errors(route),
    }
    if route.reach is not Reach.CLUSTER:
        operation["x-project-tokens"] = True
    if route.reads is not None:
        operation["x-consistency"] = route.reads.value
    if description:
        operation["description"] = description
    if "body" in route.hints:
        operation["requestBody"] = _body(route.hints["body"], schemas)
    elif route.handler.__name__ == "upload":
        file = {"application/octet-stream": {"schema": {"type": "string"}}}
        operation["requestBody"] = {"required": True, "content": file}
    return operation


def _security(needed: Scope | None) -> list[dict[str, list[str]]]:
    """Return the credentials that open a route; any one of them is enough."""
    if needed is None:
        return []
    if needed is Scope.MONITOR:
        # OpenAPI can't say that `read` includes `monitor`. A gateway that enforces this document
        # must still admit the tokens of scope `read` that released clients send.
        return [{"token": ["read"]}, {"monitorToken": []}]
    return [{"token": [needed.name.lower()]}]


def _body(kind: Any, schemas: Schemas) -> dict[str, Any]:
    # An empty body is read as an object without fields.
    may_be_empty = isinstance(kind, type) and not any(
        field.is_required() for field in kind.model_fields.values()
    )
    content = {"application/json": {"schema": schemas.of_body(kind)}}
    return {"required": not may_be_empty, "content": content}


def _parameters(route: ApiRoute, schemas: Schemas) -> list[dict[str, Any]]:
    in_path = [
        {"name": name, "in": "path", "required": True, "schema": _IN_PATHS[name]}
        for name in route.param_convertors
    ]
    in_query = [
        {"name": name, "in": "query", "description": schema.pop("description"), "schema": schema}
        for name, schema in schemas.fields_of(route.hints.get("query", Parameters)).items()
    ]
    return in_path + in_query + [_PROJECT] * (route.reach is Reach.PROJECT)


def _answers(route: ApiRoute, schemas: Schemas) -> dict[str, Any]:
    """Describe the classes of responses that the handler's return type names."""
    answers: dict[str, Any] = {}
    told = route.hints["return"]
    for kind in get_args(told) if get_origin(told) is Union else [told]:
        response = get_origin(kind) or kind
        status = getattr(response, "status", HTTPStatus.OK)
        schema = schemas.of(get_args(kind)[0]) if get_args(kind) else {"type": "string"}
        answer = answers.setdefault(
            str(status), {"description": HTTPStatus(status).phrase, "content": {}}
        )
        answer["content"][response.media_type] = {"schema": schema}
        if headers := _headers(route):
            answer["headers"] = headers
    if route.is_conditional:
        answers["304"] = {"description": "Not modified: `If-None-Match` matches the `ETag`."}
    return answers


def _headers(route: ApiRoute) -> dict[str, Any]:
    query = route.hints.get("query", Parameters)
    told = {}
    if issubclass(query, Consistency):
        told[HEADER] = "The consistency level of the read."
    elif route.reads not in (None, Reads.NOTHING):
        told[HEADER] = "`stale` if the response may lack an acknowledged write; otherwise omitted."
    if "after" in query.model_fields:
        told["link"] = 'The next page, as `<address>; rel="next"`; omitted on the last page.'
    if route.is_conditional:
        told["etag"] = "Changes whenever the response changes."
    return {
        name: {"description": text, "schema": {"type": "string"}} for name, text in told.items()
    }


def _errors(route: ApiRoute) -> dict[str, Any]:
    statuses = {400, 413}
    if route.path not in OPEN_PATHS:
        statuses |= {401, 403, 409, 421, 500, 503}
    if route.needed is not None and route.needed > Scope.READ:
        # A body may name a thing that is not there, like a path.
        statuses |= {404, 429}
    if route.param_convertors or route.reach is Reach.PROJECT:
        statuses.add(404)
    return {str(n): {"$ref": f"#/components/responses/{n}"} for n in sorted(statuses)}


def main() -> int:
    """Return the process's exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, fail on a difference")
    text = json.dumps(document(), indent=2, ensure_ascii=False) + "\n"
    if not parser.parse_args().check:
        PATH.write_text(text)
    elif not PATH.is_file() or PATH.read_text() != text:
        print(f"{PATH.name} is not what the routes give: run `make openapi`", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())

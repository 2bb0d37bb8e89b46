"""`/api/v1/openapi.json` has what the routes take and answer; `documented` compares the answers."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from starlette.routing import WebSocketRoute, compile_path

from tests.unit.api.api import JTI, Api, problem
from tests.unit.api.documented import DOCUMENT, check, operation_of, validator
from tests.unit.api.routes import GUARDED
from zlayer_native import ConfigError, Job, Service
from zlayer_native.api import Scope

ROOT = Path(__file__).parents[3]
OPERATIONS = [
    pytest.param(method.upper(), path, operation, id=operation["operationId"])
    for path, operations in DOCUMENT["paths"].items()
    for method, operation in operations.items()
]
EXAMPLES = {"{node_id}": "1000", "{server_id}": "3", "{jti}": JTI, "{name}": "web"}


def example_of(path: str) -> str:
    for name, value in EXAMPLES.items():
        path = path.replace(name, value)
    return path


def in_query(operation: dict[str, Any]) -> list[str]:
    return [each["name"] for each in operation["parameters"] if each["in"] == "query"]


def names_told(response: Any) -> list[str]:
    """The names that a refusal of an unknown one lists as valid."""
    assert problem(response, 400) == "invalid_request"
    names = response.json()["detail"].partition("; valid ")[2].partition(": ")[2]
    return [] if names == "none" else names.split(", ")


def test_the_committed_document_is_what_the_routes_give() -> None:
    command = [sys.executable, ROOT / "tools" / "gen_openapi.py", "--check"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")


async def test_the_openapi_document_is_served(api: Api) -> None:
    assert await api.get("/api/v1/openapi.json") == DOCUMENT


def test_every_route_is_in_it(api: Api) -> None:
    requests = [route for route in api.app.routes if not isinstance(route, WebSocketRoute)]
    routes = {(method, route.path_format) for route in requests for method in route.methods}
    documented = {tuple(operation.values[:2]) for operation in OPERATIONS}
    assert {(method, path) for method, path in routes if method != "HEAD"} == documented


def test_no_fixed_path_is_also_the_path_of_a_named_thing() -> None:
    """A gateway that follows the document would not reach a volume whose name is that word."""
    patterns = [compile_path(path)[0] for path in DOCUMENT["paths"] if "{" in path]
    fixed = [path for path in DOCUMENT["paths"] if "{" not in path]
    assert not [path for path in fixed if any(pattern.match(path) for pattern in patterns)]


@pytest.mark.parametrize(("method", "path", "scope"), GUARDED)
def test_the_scope_is_documented(method: str, path: str, scope: Scope) -> None:
    operation = operation_of(method, path.partition("?")[0])
    assert operation is not None
    if scope is Scope.MONITOR:
        assert operation["security"] == [{"token": ["read"]}, {"monitorToken": []}]
    else:
        assert operation["security"] == [{"token": [scope.name.lower()]}]


@pytest.mark.parametrize(("method", "path", "operation"), OPERATIONS)
def test_errors_are_documented_as_problems(
    method: str, path: str, operation: dict[str, Any]
) -> None:
    refusals = {"400", "413"} | ({"401", "421", "500", "503"} if operation["security"] else set())
    assert refusals <= operation["responses"].keys()
    for status in refusals:
        assert operation["responses"][status] == {"$ref": f"#/components/responses/{status}"}
        (content,) = DOCUMENT["components"]["responses"][status]["content"].values()
        assert content == {"schema": {"$ref": "#/components/schemas/ProblemDocument"}}


@pytest.mark.parametrize(("method", "path", "operation"), OPERATIONS)
async def test_parameters_are_those_that_the_route_takes(
    api: Api, method: str, path: str, operation: dict[str, Any]
) -> None:
    in_path = [each["name"] for each in operation["parameters"] if each["in"] == "path"]
    assert in_path == [part[1:-1] for part in path.split("/") if part.startswith("{")]
    if path.startswith("/api/"):  # Probes take any.
        response = await api.call(method, f"{example_of(path)}?none=1")
        assert sorted(names_told(response)) == sorted(in_query(operation))


@pytest.mark.parametrize(("method", "path", "operation"), OPERATIONS)
async def test_fields_of_the_body_are_those_that_the_route_takes(
    api: Api, method: str, path: str, operation: dict[str, Any]
) -> None:
    if "application/json" not in operation.get("requestBody", {}).get("content", {}):
        return  # No body, or a file.
    (content,) = operation["requestBody"]["content"].values()
    name = content["schema"]["$ref"].rpartition("/")[2]
    schema = DOCUMENT["components"]["schemas"][name]
    response = await api.call(method, example_of(path), json={"none": 1})
    assert names_told(response) == list(schema["properties"])
    assert schema["additionalProperties"] is False


@pytest.mark.parametrize("model", [Service, Job])
@pytest.mark.parametrize("value", [False, 30, 0.5])
def test_text_fields_are_documented_with_the_other_types_that_they_take(model, value) -> None:
    request = validator(f"{model.__name__}Input")
    for keys in (
        {"exec": [value]},
        {"env": {"A": value}},
        {"user": value},
        {"workdir": value},
        {"stop": {"timeout": value}},
    ):
        body = {"name": "web", "exec": ["web"], **keys}
        try:
            model(**body)
        except ConfigError:
            assert not request.is_valid(body), keys
        else:
            assert request.is_valid(body), keys
        assert not validator(model.__name__).is_valid(body), "a response has only text"


def test_the_check_rejects_an_undocumented_response() -> None:
    check("GET", "/health", 200, "application/json", b'{"status": "ok"}')
    for status, kind, body in (
        (200, "application/json", b'{"status": "ok", "more": 1}'),
        (200, "application/json", b'{"status": "fine"}'),
        (200, "application/json", b"{}"),
        (200, "text/plain", b"ok"),
        (418, "application/json", b'{"status": "ok"}'),
    ):
        with pytest.raises(AssertionError):
            check("GET", "/health", status, kind, body)

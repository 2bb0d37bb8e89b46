"""Generates `client/generated/` from the OpenAPI document; `--check` fails if it is out of date.

The CLI and `connect` make their requests through the generated methods, so mypy checks each
parameter, body and response field against the server's routes.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from datamodel_code_generator import (
    DataModelType,
    InputFileType,
    LiteralType,
    PythonVersion,
    generate,
)
from openapi_coercions import without_request_schemas

ROOT = Path(__file__).resolve().parent.parent
OPENAPI = ROOT / "python/zlayer_native/api/openapi.json"
OUT = ROOT / "python/zlayer_native/client/generated"

_NOTICE = "Generated from `api/openapi.json` by `make openapi`; never edited."
_JSON = "application/json"
#: Routes that only browsers, probes, proxies and scrapers call.
_OMITTED = re.compile(
    r"/|/health|/metrics/usage"
    r"|/api/v1/(dashboard/.*|internal/.*|discovery/(prometheus|traefik)|openapi\.json|sign-in)"
)
#: Collections whose names are validated before the request, for a better error message.
_WORKLOADS = ("services", "jobs", "applications")
_SCALARS = {"string": "str", "integer": "int", "boolean": "bool"}

_OPERATIONS_HEAD = '''
from collections.abc import Sequence
from typing import Literal, cast

from zlayer_native.client.generated import paths
from zlayer_native.client.request_parts import JsonRequests, query_of
lazy from zlayer_native.client.generated import documents


class Operations(JsonRequests):
    """The typed methods of `Api`, named by `operationId`.

    Each returns the parsed JSON as it is, including fields that this release does not know.
    """
'''


@dataclass(frozen=True)
class Route:
    """A path of the API, with its operations by HTTP method."""

    path: str
    operations: dict[str, Any]

    @property
    def parameters(self) -> dict[str, str]:
        """The annotation of each parameter in the path."""
        declared = next(iter(self.operations.values()))["parameters"]
        return {
            parameter["name"]: "int | str" if parameter["schema"]["type"] == "integer" else "str"
            for parameter in declared
            if parameter["in"] == "path"
        }

    @property
    def name(self) -> str:
        """The name in `paths.py`: a constant such as `NODES`, or a function such as `node_path`."""
        relative = re.sub(r"^/(api/v1/(cluster/)?)?", "", self.path)
        words = re.sub(r"[/-]", "_", re.sub(r"s?/\{\w+\}", "", relative))
        return f"{words}_path" if self.parameters else words.upper()

    @property
    def signature(self) -> list[str]:
        """The parameters of the path, as a function declares them."""
        return [f"{name}: {annotation}" for name, annotation in self.parameters.items()]


def _path_definition(route: Route) -> str:
    if not route.parameters:
        return f'{route.name} = "{route.path}"'

    def encoded(match: re.Match[str]) -> str:
        collection, parameter = match.groups()
        if collection in _WORKLOADS:
            return f"{collection}/{{workload_name('{collection[:-1]}', {parameter})}}"
        return f"{collection}/{{segment({parameter})}}"

    template = re.sub(r"([\w-]+)/\{(\w+)\}", encoded, route.path)
    return f'def {route.name}({", ".join(route.signature)}) -> str:\n    return f"{template}"'


def _paths(routes: list[Route]) -> str:
    names = [route.name for route in routes]
    if repeated := {name for name in names if names.count(name) > 1}:
        sys.exit(f"two routes would both be named {min(repeated)}: change `Route.name`")
    constants_first = sorted(routes, key=lambda route: bool(route.parameters))
    imports = "from zlayer_native.client.request_parts import segment, workload_name\n"
    return "\n".join([imports, *map(_path_definition, constants_first)])


def _query_annotation(schema: dict[str, Any]) -> str:
    """Return the type of a query parameter, without None."""
    if "anyOf" in schema:
        (schema,) = (option for option in schema["anyOf"] if option["type"] != "null")
        if schema["type"] == "boolean":  # Here False is a filter, and must not be left out.
            return 'Literal["true", "false"]'
    if schema["type"] == "array":
        return f"Sequence[{_SCALARS[schema['items']['type']]}]"
    if values := schema.get("enum", [schema["const"]] if "const" in schema else None):
        return f"Literal{values}"
    return _SCALARS[schema["type"]]


def _json_type(content: dict[str, Any]) -> str | None:
    """Return the class of a JSON body; None for a body of another kind."""
    reference = content.get(_JSON, {}).get("schema", {}).get("$ref")
    return reference and f"documents.{reference.rpartition('/')[2]}"


def _method(route: Route, http_method: str, operation: dict[str, Any]) -> str:
    """Return the source of an operation's method; empty if it sends or returns a file."""
    success = next(body for status, body in operation["responses"].items() if status[0] == "2")
    response = _json_type(success["content"])
    request = operation.get("requestBody")
    if response is None or (request and _JSON not in request["content"]):
        return ""
    signature = ["self", *route.signature]
    path = f"{route.name}({', '.join(route.parameters)})" if route.parameters else route.name
    arguments = [f"paths.{path}"]
    if request:
        signature.append(f"body: {_json_type(request['content'])}")
    if http_method in ("post", "put"):
        arguments.append("body" if request else "{}")
    keywords, items = [], []
    for parameter in operation["parameters"]:
        name = parameter["name"]
        if parameter["in"] == "query" and name != "project":  # `Api` adds the project.
            keyword = "class_" if name == "class" else name
            keywords.append(f"{keyword}: {_query_annotation(parameter['schema'])} | None = None")
            items.append(f'"{name}": {keyword}')
    if keywords:
        signature += ["*", *keywords]
        arguments.append(f"query_of({{{', '.join(items)}}})")
    return (
        f"    def {operation['operationId']}({', '.join(signature)}) -> {response}:\n"
        f"        {operation['summary'] + '.'!r}\n"
        f'        return cast("{response}", self.{http_method}({", ".join(arguments)}))\n'
    )


def _operations(routes: list[Route]) -> str:
    methods = (
        _method(route, http_method, operation)
        for route in routes
        for http_method, operation in route.operations.items()
    )
    return "\n".join([_OPERATIONS_HEAD, *filter(None, methods)])


def _references(value: object) -> Iterator[str]:
    return iter(re.findall(r'"#/components/schemas/(\w+)"', json.dumps(value)))


def _documents(routes: list[Route], schemas: dict[str, Any]) -> str:
    """Return a `TypedDict` for each schema that the routes use, directly or not."""
    used: dict[str, Any] = {}
    pending = [name for route in routes for name in _references(route.operations)]
    pending.append("ProblemDocument")  # Routes refer to it through their error responses.
    while pending:
        if (name := pending.pop()) not in used:
            used[name] = schemas[name]
            pending += _references(schemas[name])
    definitions = json.dumps({"$defs": dict(sorted(used.items()))})
    source = generate(
        definitions.replace("#/components/schemas/", "#/$defs/"),
        input_file_type=InputFileType.JsonSchema,
        output_model_type=DataModelType.TypingTypedDict,
        target_python_version=PythonVersion.PY_311,
        custom_file_header="\n",
        formatters=[],
        disable_future_imports=True,
        collapse_root_models=True,
        enum_field_as_literal=LiteralType.All,
        field_constraints=True,
        skip_root_model=True,
        strict_nullable=True,
        use_closed_typed_dict=False,  # It would import typing_extensions.
        use_schema_description=True,
        use_single_line_docstring=True,
        use_tuple_for_fixed_items=True,
    )
    return str(source)


def modules(openapi: dict[str, Any]) -> dict[str, str]:
    """Return the formatted source of each file, by name."""
    routes = [Route(*item) for item in openapi["paths"].items() if not _OMITTED.fullmatch(item[0])]
    sources = {
        "__init__": ("The typed client of the HTTP API.", ""),
        "documents": (
            "Request and response bodies. Import them only for type checking: they load slowly.",
            _documents(routes, openapi["components"]["schemas"]),
        ),
        "operations": ("A method for each route that returns JSON.", _operations(routes)),
        "paths": ("The path of each route, also for streams and files.", _paths(routes)),
    }
    with tempfile.TemporaryDirectory() as directory:
        for module, (summary, source) in sources.items():
            Path(directory, f"{module}.py").write_text(f'"""{summary}\n\n{_NOTICE}\n"""\n{source}')
        for command in (["check", "--select", "I,F401", "--fix-only"], ["format"]):
            ruff = [sys.executable, "-m", "ruff", *command, "--quiet", "--no-cache"]
            subprocess.run([*ruff, "--config", "pyproject.toml", directory], check=True, cwd=ROOT)
        return _read_modules(Path(directory))


def _read_modules(directory: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in directory.glob("*.py")}


def main() -> int:
    """Return the process's exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, fail on a difference")
    check = parser.parse_args().check
    expected = modules(without_request_schemas(json.loads(OPENAPI.read_text())))
    if not check:
        OUT.mkdir(exist_ok=True)
        for name, source in expected.items():
            (OUT / name).write_text(source)
    elif _read_modules(OUT) != expected:
        sys.exit(f"client/generated/ does not match {OPENAPI.name}: run `make openapi`")
    return 0


if __name__ == "__main__":
    sys.exit(main())

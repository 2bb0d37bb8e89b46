"""Facts from what a build says about itself: OpenAPI, its list of settings, its metrics."""

from __future__ import annotations

import re
from typing import Any

from tests.compat.surface.facts import Facts, literal

_SERVICE = "#/components/schemas/Service"


def settings(reference: Any) -> Facts:
    """Yields the keys of `zlayerd config reference -o json`, by mode."""
    for key in reference["items"]:
        yield f"setting {key['key']}"
        for mode in key["modes"] or ["all"]:
            yield f"config {mode}"
            yield (thing := f"config {mode} {key['key']}")
            yield f"{thing} :: takes {key['kind']}"
            if key["variable"]:
                yield f"{thing} :: variable {key['variable']}"
            if key["required"]:
                yield f"config {mode} !! requires {key['key']}"
            else:
                yield f"{thing} :: default is {literal(key['default'])}"


def metrics(text: str) -> Facts:
    """Yields the metrics of a scrape with their types and the names of their labels."""
    for name, kind in re.findall(r"^# TYPE (zlayer_\S+) (\S+)", text, re.MULTILINE):
        yield from (f"metric {name}", f"metric {name} :: is a {kind}")
    for name, labels in re.findall(r"^(zlayer_\w+){(.*)}", text, re.MULTILINE):
        yield from (f"metric {name} :: label {label}" for label in re.findall(r'(\w+)="', labels))


def routes(api: Any) -> Facts:
    """Yields the routes of an OpenAPI document, and the keys of the service file."""
    yield from _schema(api, "service-file ", {"$ref": _SERVICE}, sent=True)
    yield from _schema(api, "route error ", {"$ref": "/ProblemDocument"}, sent=False)
    for path, methods in api["paths"].items():
        for method, route in methods.items():
            yield (thing := f"route {method.upper()} {re.sub(r'{.*?}', '{}', path)}")
            yield from _request(api, thing, route)
            for status, answer in route["responses"].items():
                if status.startswith("2"):
                    yield from (f"{thing} {status} header {h}" for h in answer.get("headers", ()))
                    for kind, content in answer.get("content", {}).items():
                        name = f"{thing} {status} {kind.partition('/')[2]} "
                        yield from _schema(api, name, content.get("schema", {}), False, (_SERVICE,))


def _request(api: Any, thing: str, route: Any) -> Facts:
    for need in route.get("security", ()):
        yield from (f"{thing} !! requires the scope {scope}" for scope in need.get("token", ()))
    for each in route.get("parameters", ()):
        if each["in"] != "path":
            name = f"{each['in']} {each['name']}"
            yield from _schema(api, f"{thing} {name}", each["schema"], sent=True)
            if each.get("required"):
                yield f"{thing} !! requires {name}"
    body = route.get("requestBody", {})
    if body.get("required"):
        yield f"{thing} !! requires a body"
    for content in body.get("content", {}).values():
        yield from _schema(api, f"{thing} body ", content["schema"], True, (_SERVICE,))


def _schema(api: Any, thing: str, schema: Any, sent: bool, seen: tuple[str, ...] = ()) -> Facts:
    """Yields the fields of a JSON schema that a program sends (`sent`) or reads."""
    if ref := schema.get("$ref"):
        if ref not in seen:
            target = api["components"]["schemas"][ref.rpartition("/")[2]]
            yield from _schema(api, thing, {**schema, "$ref": "", **target}, sent, (*seen, ref))
        return
    yield thing
    for choice in (*schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ())):
        yield from _schema(api, thing, choice, sent, seen)
    kinds = schema.get("type", [])
    for kind in [kinds] if isinstance(kinds, str) else kinds:
        yield f"{thing} :: takes {kind}" if sent else f"{thing} !! may be {kind}"
    for word in schema.get("enum", [schema["const"]] if "const" in schema else []):
        yield f"{thing} :: has the value {literal(word)}"
    if sent and isinstance(schema.get("default"), bool | int | float | str):
        yield f"{thing} :: default is {literal(schema['default'])}"
    for name, field in schema.get("properties", {}).items():
        yield from _schema(api, f"{thing}.{name}", field, sent, seen)
        is_required = name in schema.get("required", ())
        if sent and is_required:
            yield f"{thing} !! requires {name}"
        elif not sent and not is_required:
            yield f"{thing}.{name} !! may be absent"
    for key, mark in (("items", "[]"), ("additionalProperties", ".*")):
        if isinstance(schema.get(key), dict):
            yield from _schema(api, thing + mark, schema[key], sent, seen)

"""Compares every answer of an application with the OpenAPI document that is committed.

An answer may have no field that the document lacks, so that it can't lag behind.
"""

import functools
import json
import re
from typing import Any

from jsonschema_rs import Draft202012Validator
from starlette.applications import Starlette
from starlette.routing import compile_path
from starlette.types import Message, Receive, Scope, Send

from zlayer_native import ServiceState
from zlayer_native.api.document import PATH
from zlayer_native.api.messages.problem import ProblemResponse

DOCUMENT: dict[str, Any] = json.loads(PATH.read_text())
#: Parameters that may hold a slash, which the document can't say.
_FREE = re.compile(r"\{(key|lock)\}$")
_PATHS = [(compile_path(_FREE.sub(r"{\1:path}", path))[0], path) for path in DOCUMENT["paths"]]


def _closed(schema: Any) -> Any:
    """A schema whose objects have no other fields than those that are named."""
    if isinstance(schema, list):
        return [_closed(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    more = {"additionalProperties": False} if "properties" in schema else {}
    return more | {key: _closed(value) for key, value in schema.items()}


_COMPONENTS = _closed(DOCUMENT["components"])


@functools.cache
def validator(name: str) -> Draft202012Validator:
    """The validator of a definition, or of JSON text that is a schema."""
    schema = json.loads(name) if name.startswith("{") else {"$ref": f"#/components/schemas/{name}"}
    return Draft202012Validator({**_closed(schema), "components": _COMPONENTS})


def operation_of(method: str, path: str) -> dict[str, Any] | None:
    """What the document says of a request; None if there is no such path or method."""
    wanted = "GET" if method == "HEAD" else method  # HTTP has no method `get`.
    found = (DOCUMENT["paths"][name].items() for regex, name in _PATHS if regex.match(path))
    return next((it for items in found for key, it in items if key.upper() == wanted), None)


def check(method: str, path: str, status: int, media_type: str, body: bytes) -> None:
    """Compares an answer with the document.

    Raises:
        AssertionError: its status, type or content is not documented.
    """
    told = f"{method} {path} answered {status}"
    operation = operation_of(method, path)
    if operation is None:  # A refusal that comes before any route.
        schema: dict[str, Any] = {"$ref": "#/components/schemas/ProblemDocument"}
    else:
        answer = operation["responses"].get(str(status))
        assert answer, f"{told}, which is not documented"
        if "$ref" in answer:
            answer = DOCUMENT["components"]["responses"][answer["$ref"].rpartition("/")[2]]
        if "content" not in answer:
            assert (media_type, body) == ("", b""), f"{told} with a body"
            return
        documented = {kind.partition(";")[0]: it for kind, it in answer["content"].items()}
        assert media_type in documented, f"{told} with {media_type!r}, which is not documented"
        schema = documented[media_type]["schema"]
    if media_type in ("application/json", ProblemResponse.media_type):
        wrong = [
            f"{'.'.join(map(str, error.instance_path))}: {error.message}"
            for error in validator(json.dumps(schema)).iter_errors(json.loads(body))
        ]
        assert not wrong, f"{told}, not as documented: {wrong}"
    elif media_type == "text/event-stream":
        check_frames(body, of_services=path.startswith("/api/v1/services"))


def check_frames(text: bytes, *, of_services: bool = False) -> None:
    """Compares the events of a part of a stream with the document."""
    for frame in text.decode().split("\n\n"):
        lines = dict(line.split(": ", 1) for line in frame.splitlines())
        if lines.get("event") == "position":
            assert lines["data"] == "{}"
        elif lines.get("event") == "update":
            validator("DashboardUpdate").validate(json.loads(lines["data"]))
        elif of_services and lines.get("event") in ("service", "removed"):
            # The document names the class. The event log has a kind `removed` too, for nodes.
            assert json.loads(lines["data"]).keys() == ServiceState.__dataclass_fields__.keys()
        elif "data" in lines:
            kind = "Lost" if lines["event"] == "lost" else "Event"
            validator(kind).validate(json.loads(lines["data"]))


class Documented:
    """An application whose answers are compared before they are sent, so that a wrong one fails."""

    def __init__(self, app: Starlette) -> None:
        self._app = app
        self.routes = app.routes
        #: Off for tests of clients whose server says what no server should.
        self.is_comparing = True

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        start: Message = {}
        parts: list[bytes] = []

        async def compared(message: Message) -> None:
            if message["type"] == "http.response.start":
                start.update(message)
            elif message["type"] == "http.response.body":
                headers = dict(start["headers"])
                kind = headers.get(b"content-type", b"").decode().partition(";")[0]
                is_stream = kind == "text/event-stream"
                parts.append(message.get("body", b""))
                is_whole = is_stream or not message.get("more_body", False)
                if is_whole and self.is_comparing:
                    check(scope["method"], scope["path"], start["status"], kind, b"".join(parts))
                    parts.clear()
            await send(message)

        await self._app(scope, receive, compared)

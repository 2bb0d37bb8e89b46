"""JSON responses, typed by their content. Handlers name them in their return types.

The OpenAPI document is generated from those types (`tools/gen_openapi.py`).
"""

from collections.abc import Mapping
from typing import Any, ClassVar, cast

from pydantic_core import to_json
from starlette.responses import JSONResponse

from zlayer_native._bridge.documents import Document


class Json[T](JSONResponse):
    """A 200 response with the JSON of a `T`, built here or by the core."""

    status: ClassVar[int] = 200

    def __init__(self, content: T | Document[T], headers: Mapping[str, str] | None = None) -> None:
        super().__init__(content, self.status, headers)

    def render(self, content: Any) -> bytes:
        """Serialize the content; JSON from the core is passed through unchanged."""
        return content if isinstance(content, bytes) else to_json(content)


class Created[T](Json[T]):
    """A 201 response with the created resource."""

    status = 201


class Unavailable[T](Json[T]):
    """A 503 response that is not a problem document, for probes that read only the status."""

    status = 503


def pick_fields[T](kind: type[T], document: Mapping[str, Any]) -> T:
    """Return those fields of a document that the `TypedDict` `kind` has."""
    return cast("T", {key: value for key, value in document.items() if key in kind.__annotations__})

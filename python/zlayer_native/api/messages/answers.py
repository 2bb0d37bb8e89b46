"""JSON answers, with the type of what they hold: handlers name them in their return types.

The OpenAPI document is made from those types (`tools/gen_openapi.py`).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, Generic, TypeVar, cast

from pydantic_core import to_json
from starlette.responses import JSONResponse

from zlayer_native._bridge.documents import Document

T = TypeVar("T")


class Json(JSONResponse, Generic[T]):
    """Answer 200 with the JSON of a `T`, made here or by the core."""

    status: ClassVar[int] = 200

    def __init__(self, content: T | Document[T], headers: Mapping[str, str] | None = None) -> None:
        super().__init__(content, self.status, headers)

    def render(self, content: Any) -> bytes:
        """Write the JSON; the core's is handed on as it is."""
        return content if isinstance(content, bytes) else to_json(content)


class Created(Json[T]):
    """Answer 201 with what was made."""

    status = 201


class Unavailable(Json[T]):
    """Answer 503 with a document that is no problem: probes look at the status alone."""

    status = 503


def narrowed(kind: type[T], document: Mapping[str, Any]) -> T:
    """Return those fields of a document that the `TypedDict` `kind` has."""
    return cast("T", {key: value for key, value in document.items() if key in kind.__annotations__})

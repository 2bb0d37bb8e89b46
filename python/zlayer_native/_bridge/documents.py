"""The core's JSON documents, typed by their content."""

from __future__ import annotations

import json
from typing import Generic, TypeAlias, TypeVar, cast

T = TypeVar("T")

#: Counters and gauges by name; a counter's name ends with `_total`.
Metrics: TypeAlias = dict[str, int]


class Document(bytes, Generic[T]):
    """The UTF-8 JSON of a `T`, as the core wrote it. The API can return it without parsing."""

    __slots__ = ()


def parse(document: Document[T]) -> T:
    """Parse a document."""
    return cast("T", json.loads(document))

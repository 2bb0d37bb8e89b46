"""The core's JSON documents, typed by their content."""

import json
from typing import cast

#: Counters and gauges by name; a counter's name ends with `_total`.
type Metrics = dict[str, int]


class Document[T](bytes):
    """The UTF-8 JSON of a `T`, as the core wrote it. The API can return it without parsing."""

    __slots__ = ()


def parse[T](document: Document[T]) -> T:
    """Parse a document."""
    return cast("T", json.loads(document))

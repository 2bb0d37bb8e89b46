"""What the generated client is built on: path segments, query parameters and JSON requests."""

import os
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from zlayer_native.errors import ApiError
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.model.scalars.projects import typed

Query = Mapping[str, str | int | list[str]]


class JsonRequests(ABC):
    """Untyped requests whose response is a JSON object. Prefer the methods of `Operations`."""

    @abstractmethod
    def get(self, path: str, query: Query | None = None) -> dict[str, Any]:
        """Send a GET request."""

    @abstractmethod
    def post(
        self, path: str, body: Mapping[str, Any], query: Query | None = None
    ) -> dict[str, Any]:
        """Send a POST request."""

    @abstractmethod
    def put(self, path: str, body: Mapping[str, Any], query: Query | None = None) -> dict[str, Any]:
        """Send a PUT request."""

    @abstractmethod
    def delete(self, path: str, query: Query | None = None) -> dict[str, Any]:
        """Send a DELETE request."""


def query_of(values: Mapping[str, Any]) -> Query:
    """Return the parameters that are set, because a server of 0.6.0 rejects unknown ones.

    None, False, an empty string and an empty list count as not set; 0 is a value.
    """
    return {
        name: "true" if value is True else value
        for name, value in values.items()
        if value is not False and value not in (None, "", [], ())
    }


def segment(value: str | int) -> str:
    """Encode any text as one path segment. HTTP clients would resolve a plain `.` or `..`."""
    if value in (".", ".."):
        return str(value).replace(".", "%2E")
    return quote(os.fsencode(str(value)), safe="")


def workload_name(kind: str, name: str) -> str:
    """Return the name of a `service`, `job` or `application` as a path segment.

    Raises:
        ApiError: the name is invalid, so no such workload can exist.
    """
    if is_name(name):
        return name
    project, local_name = typed(name)
    raise ApiError(
        f"there is no such {kind}: a name is {NAME_EXPECTED}",
        status=404,
        code=f"{kind}_not_found",
        hint=f"use {local_name} with --project {project}" if is_name(local_name) else "",
    )

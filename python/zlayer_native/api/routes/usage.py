"""Handler of `/api/v1/usage`."""

from __future__ import annotations

from typing import TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native.api import access, fields, parsing
from zlayer_native.api.answers import Json
from zlayer_native.api.handlers import Handlers
from zlayer_native.cluster.local import LocalBackend
from zlayer_native.inside.usage import ReplicaUsage, measure


class UsageParameters(parsing.Parameters):
    """Whose usage."""

    #: Only these services and jobs.
    name: list[fields.Name] = Field(default_factory=list)


class UsageAnswer(TypedDict):
    """The replicas and running tasks, sorted by name."""

    items: list[ReplicaUsage]


class Usages(Handlers):
    """Handler of what replicas use."""

    async def index(self, request: Request, query: UsageParameters) -> Json[UsageAnswer]:
        """Get the CPU and memory that replicas and tasks use now, as their workers measure it."""
        return Json({"items": await measure(LocalBackend(access.core(request)), query.name)})

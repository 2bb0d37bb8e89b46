"""The base class and helpers of a connection's administrative classes."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import MISSING, fields
from typing import Any, Concatenate, ParamSpec, TypeVar, cast

from zlayer_native.client.coordination.lock import Duration, seconds
from zlayer_native.client.http.client import Api
from zlayer_native.client.remote.backend import RemoteBackend
from zlayer_native.errors import PASSING
from zlayer_native.system.process_bound import ProcessBound

_P = ParamSpec("_P")
_T = TypeVar("_T")


class Group(ProcessBound):
    """Base class for the methods of one cluster-wide command, such as `zlayerd raft`."""

    def __init__(self, backend: RemoteBackend) -> None:
        self._backend = backend

    def _describe(self) -> str:
        return self._backend.state

    async def _request(
        self, request: Callable[Concatenate[Api, _P], _T], /, *given: _P.args, **named: _P.kwargs
    ) -> _T:
        """Call a function of `Api` in a thread, without a project."""
        return await self._backend.call(request, self._backend.api.everywhere(), *given, **named)

    async def _read_latest(self, read: Callable[[Api, bool], _T]) -> _T:
        """Read state that includes all acknowledged writes; without a leader, this server's state.

        The second argument of `read` says whether it must make a linearizable read.
        """
        try:
            return await self._request(read, True)
        except PASSING:
            return await self._request(read, False)


def as_list(items: Sequence[str]) -> list[str]:
    """Return a sequence for a request's body. A string stays whole, so the server rejects it."""
    return cast("list[str]", items) if isinstance(items, str) else list(items)


def from_document(cls: type[_T], document: Mapping[str, Any]) -> _T:
    """Build a dataclass from a response. Lists become tuples, and omitted fields get defaults."""
    kind: Any = cls
    names = (
        item.name
        for item in fields(kind)
        if item.name in document or (item.default is MISSING and item.default_factory is MISSING)
    )
    values = {name: document[name] for name in names}
    return cls(
        **{
            name: tuple(value) if isinstance(value, list) else value
            for name, value in values.items()
        }
    )


def whole_seconds(value: Duration, parameter: str) -> int:
    """Return a duration in seconds, rounded up; raise `ValueError` if it is invalid."""
    return math.ceil(seconds(value, parameter))

"""The base class and helpers of a connection's administrative classes."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import MISSING, fields
from typing import Any, Concatenate, cast

from zlayer_native.client.http.client import Api
from zlayer_native.client.remote.remote_backend import RemoteBackend
from zlayer_native.errors import PASSING
from zlayer_native.model.scalars.arguments import Duration, seconds
from zlayer_native.system.process_bound import ProcessBound


class Group(ProcessBound):
    """Base class for the methods of one cluster-wide command, such as `zlayerd raft`."""

    def __init__(self, backend: RemoteBackend) -> None:
        self._backend = backend

    def _describe(self) -> str:
        return self._backend.state

    async def _request[**P, T](
        self, request: Callable[Concatenate[Api, P], T], /, *given: P.args, **named: P.kwargs
    ) -> T:
        """Call a function of `Api` in a thread, without a project."""
        return await self._backend.call(request, self._backend.api.everywhere(), *given, **named)

    async def _read_latest[T](self, read: Callable[[Api, bool], T]) -> T:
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


def from_document[T](cls: type[T], document: Mapping[str, Any]) -> T:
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

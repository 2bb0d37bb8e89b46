"""The method `replicated` of clusters, workers and clients. It loads pydantic on first use."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import TYPE_CHECKING, Any, Generic, TypeVar, overload

from zlayer_native.client.coordination.kv import KV

if TYPE_CHECKING:
    from zlayer_native.client.replicated.model import Blocking, Replicated

_Model = TypeVar("_Model", bound="Replicated")
_Opened = TypeVar("_Opened")
_BlockingModel = TypeVar("_BlockingModel", bound="Blocking")


class ObjectOpener:
    """Base of the classes that open replicated objects on their `values`."""

    values: KV

    def replicated(self, name: str, kind: type[_Model]) -> AbstractAsyncContextManager[_Model]:
        """Open this process's copy of a replicated object. Its first command creates the object.

        `async with client.replicated("app/seats", Seats) as seats: await seats.book(2)`

        The block is entered once the copy is loaded. The object is stored in the values below
        `NAME/`, so commands need the grant `kv:rw:NAME/`, and reading needs `kv:r:NAME/`.

        Args:
            name: name of the object; 1..200 bytes of printable ASCII.
            kind: a subclass of `Replicated`.

        Raises:
            TypeError: the class can't be replicated; the message says why.
            InvalidRequest: the name is not valid.
            ClassMismatch: the class does not know a stored command or field.
            NoLeader: there is no leader.
            NotSupported: the servers are older than 0.6.0, or in mode `static`.
        """
        from zlayer_native.client.replicated.copy import open_copy

        return open_copy(self.values, name, kind)


class WorkerObject(Generic[_Opened]):
    """A worker's replicated object, for `with`, or for `async with` in a coroutine."""

    def __init__(
        self,
        open_blocking: Callable[[], AbstractContextManager[Any]],
        open_async: Callable[[], AbstractAsyncContextManager[_Opened]],
    ) -> None:
        self._open_blocking = open_blocking
        self._open_async = open_async

    @overload
    def __enter__(self: WorkerObject[_BlockingModel]) -> _BlockingModel: ...
    @overload
    def __enter__(self) -> Any: ...
    def __enter__(self) -> Any:
        self._blocking = self._open_blocking()
        return self._blocking.__enter__()

    def __exit__(self, *outcome: Any) -> None:
        self._blocking.__exit__(*outcome)

    async def __aenter__(self) -> _Opened:
        self._async = self._open_async()
        return await self._async.__aenter__()

    async def __aexit__(self, *outcome: Any) -> None:
        await self._async.__aexit__(*outcome)

"""The method `replicated` of clusters, workers and clients. It loads pydantic on first use."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Any, overload

from zlayer_native.library.values.kv import KV, IfHeld
from zlayer_native.model.scalars.arguments import Duration
lazy from zlayer_native.library.replicated.copy import open_copy
lazy from zlayer_native.library.replicated.model import Blocking, Replicated


class ObjectOpener:
    """Base of the classes that open replicated objects on their `values`."""

    values: KV

    def replicated[Model: Replicated](
        self,
        name: str,
        kind: type[Model],
        *,
        timeout: Duration | None = None,
        if_held: IfHeld = None,
    ) -> AbstractAsyncContextManager[Model]:
        """Open this process's copy of a replicated object. Its first command creates the object.

        `async with client.replicated("app/seats", Seats) as seats: await seats.book(2)`

        The block is entered once the copy is loaded. The object is stored in the values below
        `NAME/`, so commands need the grant `kv:rw:NAME/`, and reading needs `kv:r:NAME/`.

        Args:
            name: name of the object; 1 to 200 bytes of text.
            kind: a subclass of `Replicated`.
            timeout: longest time for each call of a command or of `sync`, in seconds or as text
                such as `2s`; by default, this object's own `timeout`. At the limit, a call raises
                `NoLeader`, or `OutcomeUnknown` if the command may have been stored.
            if_held: a lock or term that each command needs. By default a command is fenced by the
                locks of the block that calls it, as `values.put` is; False turns that off.

        Raises:
            TypeError: the class can't be replicated; the message says why.
            InvalidRequest: the name is not valid.
            ClassMismatch: the class can't read the stored state, or lacks one of its fields.
            CopyDiverged: at the end of the block, if a field was changed outside a command.
            NoLeader: there is no leader.
            NotSupported: the cluster is in mode `static`.
        """
        return open_copy(self.values, name, kind, timeout=timeout, if_held=if_held)


class WorkerObject[Opened]:
    """A worker's replicated object, for `with`, or for `async with` in a coroutine."""

    def __init__(
        self,
        open_blocking: Callable[[], AbstractContextManager[Any]],
        open_async: Callable[[], AbstractAsyncContextManager[Opened]],
    ) -> None:
        self._open_blocking = open_blocking
        self._open_async = open_async

    @overload
    def __enter__[BlockingModel: Blocking](self: WorkerObject[BlockingModel]) -> BlockingModel: ...
    @overload
    def __enter__(self) -> Any: ...
    def __enter__(self) -> Any:
        self._blocking = self._open_blocking()
        return self._blocking.__enter__()

    def __exit__(self, *outcome: Any) -> None:
        self._blocking.__exit__(*outcome)

    async def __aenter__(self) -> Opened:
        self._async = self._open_async()
        return await self._async.__aenter__()

    async def __aexit__(self, *outcome: Any) -> None:
        await self._async.__aexit__(*outcome)

"""The blocking method `replicated`. It loads pydantic on first use."""

from contextlib import AbstractContextManager
from typing import Any, overload

from zlayer_native.library.blocking.values import KV
from zlayer_native.library.values.kv import IfHeld
from zlayer_native.model.scalars.arguments import Duration
lazy from zlayer_native.library.blocking.replicated import Replicated, open_blocking
lazy from zlayer_native.library.replicated import model


class ObjectOpener:
    """Base of the blocking classes that open replicated objects on their `values`."""

    values: KV

    @overload
    def replicated[Model: Replicated](
        self,
        name: str,
        kind: type[Model],
        *,
        timeout: Duration | None = None,
        if_held: IfHeld = None,
    ) -> AbstractContextManager[Model]: ...
    @overload
    def replicated(
        self,
        name: str,
        kind: type[model.Replicated],
        *,
        timeout: Duration | None = None,
        if_held: IfHeld = None,
    ) -> AbstractContextManager[Any]: ...
    def replicated(
        self, name: str, kind: Any, *, timeout: Duration | None = None, if_held: IfHeld = None
    ) -> AbstractContextManager[Any]:
        """Open a copy of a replicated object; see `zlayer_native.Cluster.replicated`.

        `with client.replicated("app/seats", Seats) as seats: seats.book(2)`

        Any thread may use the object. Type checkers follow its calls if the class derives from
        `blocking.Replicated`.
        """
        return open_blocking(
            self.values._inner, self.values._loop, name, kind, timeout=timeout, if_held=if_held
        )

"""The blocking method `replicated`. It loads pydantic on first use."""

from __future__ import annotations

from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Any, TypeVar, overload

from zlayer_native.blocking.generated.values import KV

if TYPE_CHECKING:
    from zlayer_native.blocking.replicated import Replicated
    from zlayer_native.client.replicated import model

_Model = TypeVar("_Model", bound="Replicated")


class ObjectOpener:
    """Base of the blocking classes that open replicated objects on their `values`."""

    values: KV

    @overload
    def replicated(self, name: str, kind: type[_Model]) -> AbstractContextManager[_Model]: ...
    @overload
    def replicated(
        self, name: str, kind: type[model.Replicated]
    ) -> AbstractContextManager[Any]: ...
    def replicated(self, name: str, kind: Any) -> AbstractContextManager[Any]:
        """Open a copy of a replicated object; see `zlayer_native.Cluster.replicated`.

        `with client.replicated("app/seats", Seats) as seats: seats.book(2)`

        Any thread may use the object. Type checkers follow its calls if the class derives from
        `blocking.Replicated`.
        """
        from zlayer_native.blocking.replicated import open_blocking

        return open_blocking(self.values._inner, self.values._loop, name, kind)

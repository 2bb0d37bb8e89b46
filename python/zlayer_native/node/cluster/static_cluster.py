"""The `Cluster` of mode `static`, which has no consensus."""

from collections.abc import AsyncIterator
from typing import NoReturn, cast

from zlayer_native.errors import NotSupported
from zlayer_native.library.locks.election import Leadership
from zlayer_native.library.values.kv import KV
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.node.cluster.core import CoreCluster
from zlayer_native.node.serving.operated_server import OperatedServer


class StaticCluster(CoreCluster):
    """A running node of mode `static`. Operations that need consensus raise `NotSupported`."""

    def __init__(self, operated: OperatedServer, timeout: float | None = None) -> None:
        super().__init__(operated, timeout)
        self.values = cast("KV", _Unsupported("values"))

    def _coordination(self) -> NoReturn:
        """Raise `NotSupported`: both sides of a network partition could grant the lock."""
        _refuse("locks")

    async def lock_holder(self, name: str) -> LockHolder | None:
        """Refuse: this mode has no locks."""
        _refuse("locks")

    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[Leadership]:
        """Raise `NotSupported`: both sides of a network partition could elect a leader."""
        _refuse("elections")


class _Unsupported:
    """Placeholder for a feature that the mode lacks; any use raises `NotSupported`."""

    def __init__(self, what: str) -> None:
        self._what = what

    def __getattr__(self, name: str) -> NoReturn:
        _refuse(self._what)


def _refuse(what: str) -> NoReturn:
    raise NotSupported(f"mode static has no {what}, because they need consensus: use mode raft")

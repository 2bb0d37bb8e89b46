"""Keys and values over HTTP."""

# ruff: noqa: D102 - see Values and Lifetime

from __future__ import annotations

import base64
import contextlib
from collections.abc import AsyncGenerator, Iterator, Sequence
from typing import TYPE_CHECKING, Any, NoReturn

from zlayer_native.client.generated.paths import VALUES
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.compat import OlderServer
from zlayer_native.client.remote.backend import RemoteBackend
from zlayer_native.errors import ApiError, NotSupported
from zlayer_native.model.values import (
    KeyCondition,
    KeyValue,
    KeyWrite,
    LockCondition,
    StoredSnapshot,
    WatchPart,
)
from zlayer_native.system.supervision import start

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import NewValue, Transaction
    from zlayer_native.model.generated.coordination import ValueUpdates


class RemoteValues:
    """Implements `Values`, with linearizable reads, and a `Lifetime` that rejects bound values."""

    def __init__(self, backend: RemoteBackend) -> None:
        self._backend = backend
        self._watches: dict[int, tuple[dict[str, Any], AsyncGenerator[Any]]] = {}

    @property
    def state(self) -> str:
        return self._backend.state

    async def binding(self) -> NoReturn:
        raise NotSupported("a connection has no lease to bind a value to: use a `Client` for that")

    async def read_value(self, key: str, *, stale: bool) -> KeyValue | None:
        try:
            return KeyValue.of(await self._backend.read(Api.values_show, key))
        except ApiError as error:
            if error.code != "value_not_found":
                raise
            return None

    async def read_values(self, prefix: str, after: str, *, stale: bool) -> Sequence[KeyValue]:
        page = await self._backend.read(Api.values_index, prefix=prefix, after=after)
        return [*map(KeyValue.of, page["items"])]

    async def snapshot_values(self, prefix: str, *, stale: bool) -> StoredSnapshot:
        with _needs_0_6("`snapshot`"):
            snapshot = await self._backend.send(Api.values_snapshot, prefix=prefix)
        return [*map(KeyValue.of, snapshot["items"])], snapshot["revision"]

    async def put_value(self, key: str, value: bytes, if_revision: int | None) -> int:
        body: NewValue = {"value": _text(value)}
        if if_revision is not None:
            body["if_revision"] = if_revision
        return (await self._backend.send(Api.values_put, key, body))["revision"]

    async def put_values(self, values: Sequence[tuple[str, bytes]]) -> list[int]:
        return [await self.put_value(key, value, None) for key, value in values]

    async def delete_value(
        self, key: str, if_revision: int | None, if_held: LockCondition | None = None
    ) -> int:
        _refuse_lock(if_held)
        deleted = await self._backend.send(Api.values_delete, key, if_revision=if_revision)
        return deleted["revision"]

    async def delete_prefix(self, prefix: str, if_held: LockCondition | None = None) -> int:
        _refuse_lock(if_held)
        with _needs_0_6("`delete_prefix`"):
            return (await self._backend.send(Api.values_delete_prefix, prefix=prefix))["deleted"]

    async def transact(
        self,
        writes: Sequence[KeyWrite],
        conditions: Sequence[KeyCondition],
        if_held: LockCondition | None = None,
    ) -> int:
        _refuse_lock(if_held)
        if any(binding for _, _, binding in writes):
            await self.binding()
        values = {key: None if value is None else _text(value) for key, value, _ in writes}
        body: Transaction = {"writes": values, "if_revisions": dict(conditions)}
        return (await self._backend.send(Api.values_transact, body))["revision"]

    async def next_changes(self, watch: int, prefix: str, seen: int) -> WatchPart:
        if watch not in self._watches:
            position = {"prefix": prefix, "after": seen}
            self._watches[watch] = position, self._backend.watch(VALUES, position)
        position, parts = self._watches[watch]
        response: ValueUpdates = await anext(parts)
        if not response["more"]:
            position |= {"after": response["revision"], "mark": response["mark"]}
        changes = [
            (
                change["key"],
                KeyValue.of(change["value"]).value if change["value"] else None,
                change["revision"],
            )
            for change in response["changes"]
        ]
        return WatchPart(
            changes,
            response["revision"],
            response["reset"],
            response["more"],
            "reopened" in response,
        )

    def close_watch(self, watch: int) -> None:
        if watch in self._watches:
            start(self._watches.pop(watch)[1].aclose())


def _refuse_lock(if_held: LockCondition | None) -> None:
    if if_held is not None:
        raise NotSupported("a connection holds no locks: write with the lock's own `Client`")


@contextlib.contextmanager
def _needs_0_6(feature: str) -> Iterator[None]:
    try:
        yield
    except OlderServer:
        message = f"the server is too old for {feature}: upgrade the servers to 0.6.0"
        raise NotSupported(message) from None


def _text(value: bytes) -> str:
    return base64.b64encode(value).decode()

"""Keys and values over HTTP."""

# ruff: noqa: D102 - see Values and Lifetime

import base64
import contextlib
import copy
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from typing import Any, NoReturn, Self, cast

from zlayer_native.client.generated.paths import VALUES
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.older_server import OlderServer
from zlayer_native.client.remote.remote_backend import RemoteBackend
from zlayer_native.errors import ApiError, NotSupported
from zlayer_native.library.values.bound_values import BoundValues
from zlayer_native.model.coordination import Caller
from zlayer_native.model.scalars.keys import common_prefix
from zlayer_native.model.values import (
    NEW_READS,
    NEW_WRITES,
    KeyCondition,
    KeyValue,
    KeyWrite,
    LockCondition,
    StoredSnapshot,
    Transaction,
    Updated,
    WatchPart,
    unix_seconds,
)
from zlayer_native.system.supervision import start
lazy from zlayer_native.client.generated.documents import NewValue
lazy from zlayer_native.client.generated.documents import Transaction as TransactionBody
lazy from zlayer_native.model.generated.coordination import ValueRead, ValueUpdate, ValueUpdates

#: The route of each kind of `ValueUpdate` that writes one key.
_UPDATES: dict[str, Callable[..., Any]] = {
    "increment": Api.values_increment,
    "expire": Api.values_expire,
}


class RemoteValues:
    """Implements `Values`, with linearizable reads, and a `Lifetime` that rejects bound values."""

    def __init__(self, backend: RemoteBackend) -> None:
        self.caller = Caller()
        self.timeout: float | None = None
        self.bound_values = BoundValues()
        self._backend = backend
        self._watches: dict[int, tuple[dict[str, Any], AsyncGenerator[Any]]] = {}

    @property
    def state(self) -> str:
        return self._backend.state

    def with_timeout(self, seconds: float) -> Self:
        view = copy.copy(self)
        view.timeout = seconds
        view._backend = copy.copy(self._backend)
        view._backend.api = self._backend.api.with_timeout(seconds)
        return view

    async def lease(self, timeout: float | None = None) -> NoReturn:
        raise NotSupported("a connection has no lease to bind a value to: use a `Client` for that")

    async def read_value(self, key: str, *, stale: bool) -> KeyValue | None:
        try:
            return KeyValue.of(await self._backend.read(Api.values_show, key))
        except ApiError as error:
            if error.code != "value_not_found":
                raise
            return None

    async def snapshot_values(self, prefix: str, *, stale: bool) -> StoredSnapshot:
        with _needs("`snapshot`"):
            snapshot = await self._backend.send(Api.values_snapshot, prefix=prefix)
        return [*map(KeyValue.of, snapshot["items"])], snapshot["revision"]

    async def read(self, read: ValueRead, *, stale: bool) -> Any:
        ((kind, fields),) = cast("dict[str, dict[str, Any]]", read).items()
        with _needs(NEW_READS, "0.7.0"):
            match kind:
                case "time":
                    return round(await self._backend.now() * 1000)
                case "count":
                    return (await self._backend.read(Api.values_count, **fields))["count"]
                case "get":
                    prefix = common_prefix(fields["keys"])
                    body: Any = fields
                    page = await self._backend.send(Api.values_get_many, body, prefix=prefix)
                case _:
                    page = await self._backend.send(Api.values_snapshot, **fields)
        return [*map(KeyValue.of, page["items"])], page["revision"]

    async def update(
        self, update: ValueUpdate | Transaction, if_held: Sequence[LockCondition] = ()
    ) -> Updated:
        _refuse_lock(if_held)
        with _needs(NEW_WRITES, "0.7.0"):
            if isinstance(update, tuple):
                return await self._write_with_ttls(update), 0, None
            ((kind, fields),) = cast("dict[str, dict[str, Any]]", update).items()
            body = {name: value for name, value in fields.items() if value is not None}
            written = await self._backend.send(_UPDATES[kind], body.pop("key"), body)
        return written["revision"], written.get("counter", 0), unix_seconds(written["expires_ms"])

    async def _write_with_ttls(self, transaction: Transaction) -> int:
        match transaction:
            # A grant is enough for the route of one key, whereas a transaction needs the scope.
            case [(key, bytes(value), None)], conditions, [(_, ttl_ms)] if all(
                required == key for required, _ in conditions
            ):
                return await self.put_value(key, value, dict(conditions).get(key), ttl_ms)
        return await self._transact(transaction)

    async def put_value(
        self, key: str, value: bytes, if_revision: int | None, ttl_ms: int | None = None
    ) -> int:
        body: NewValue = {"value": _text(value)}
        if ttl_ms is not None:
            body["ttl_ms"] = ttl_ms
        if if_revision is not None:
            body["if_revision"] = if_revision
        return (await self._backend.send(Api.values_put, key, body))["revision"]

    async def put_values(self, values: Sequence[tuple[str, bytes]]) -> list[int]:
        try:
            return [await self.transact([(*pair, None) for pair in values], ())] * len(values)
        except ApiError as error:
            if error.code != "not_allowed":
                raise
        # A grant is enough for the route of one key, whereas a transaction needs the scope.
        return [await self.put_value(key, value, None) for key, value in values]

    async def delete_value(
        self, key: str, if_revision: int | None, if_held: Sequence[LockCondition] = ()
    ) -> int:
        _refuse_lock(if_held)
        deleted = await self._backend.send(Api.values_delete, key, if_revision=if_revision)
        return deleted["revision"]

    async def delete_prefix(self, prefix: str, if_held: Sequence[LockCondition] = ()) -> int:
        _refuse_lock(if_held)
        with _needs("`delete_prefix`"):
            return (await self._backend.send(Api.values_delete_prefix, prefix=prefix))["deleted"]

    async def transact(
        self,
        writes: Sequence[KeyWrite],
        conditions: Sequence[KeyCondition],
        if_held: Sequence[LockCondition] = (),
    ) -> int:
        _refuse_lock(if_held)
        return await self._transact((writes, conditions, ()))

    async def _transact(self, transaction: Transaction) -> int:
        writes, conditions, ttls_ms = transaction
        if any(binding for _, _, binding in writes):
            await self.lease()
        values = {key: None if value is None else _text(value) for key, value, _ in writes}
        body: TransactionBody = {"writes": values, "if_revisions": dict(conditions)}
        if ttls_ms:
            body["ttls_ms"] = dict(ttls_ms)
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


def _refuse_lock(if_held: Sequence[LockCondition]) -> None:
    if if_held:
        raise NotSupported("a connection holds no locks: write with the lock's own `Client`")


@contextlib.contextmanager
def _needs(feature: str, release: str = "0.6.0") -> Iterator[None]:
    try:
        yield
    except OlderServer:
        message = f"the server is too old for {feature}: upgrade the servers to {release}"
        raise NotSupported(message) from None


def _text(value: bytes) -> str:
    return base64.b64encode(value).decode()

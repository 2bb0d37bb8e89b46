"""Handlers of `/api/v1/values`: keys and values, and a stream of their changes."""

import base64
import binascii
import contextlib
from collections.abc import Iterator
from typing import Annotated, TypedDict

from pydantic import Field
from starlette.requests import Request
from starlette.types import Send

from zlayer_native._bridge.server import Server
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.links import next_page
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.messages.resume_position import Marks, Resumption
from zlayer_native.api.routes.events import Events, EventStream, accepts_stream, frame, send_chunk
from zlayer_native.api.security import access
from zlayer_native.errors import PASSING
from zlayer_native.model.coordination import watch_numbers
from zlayer_native.model.generated.coordination import ValueDocument, ValueRead, ValueUpdates
from zlayer_native.model.generated.views import ValuesPage
from zlayer_native.model.limits import READ_KEYS_MAX, VALUE_BYTES_MAX
from zlayer_native.model.scalars.arguments import checked_key
from zlayer_native.model.values import Updated

#: Maximum length of a value in base64.
_VALUE_CHARACTERS_MAX = (VALUE_BYTES_MAX + 2) // 3 * 4
#: A revision, a TTL or a limit. The core refuses a TTL that is out of its range.
_NUMBER = fields.Whole(0, fields.ID_MAX)


class ValuesParameters(Marks):
    """Query parameters for listing or watching values."""

    #: Only keys with this prefix.
    prefix: str = ""
    #: Only keys after this one; pass the last key of the previous page. Not valid for a stream.
    after: str = ""
    #: Only changes since this revision. For streams only; the `Last-Event-ID` header takes
    #: precedence.
    after_revision: Annotated[int, _NUMBER] = 0


class ScopeParameters(parsing.Parameters):
    """Query parameters that select keys."""

    #: Only keys with this prefix.
    prefix: str = ""


class SnapshotParameters(ScopeParameters):
    """Query parameters for a snapshot of values."""

    #: Only keys after this one.
    after: str = ""
    #: Only the first keys up to this number.
    limit: Annotated[int | None, _NUMBER] = None


class PrefixParameters(parsing.Parameters):
    """Query parameters for deleting a prefix."""

    #: The prefix of the keys to delete; not empty.
    prefix: str


class ValueParameters(parsing.Parameters):
    """Query parameters for a conditional delete."""

    #: Delete only if the key has this revision.
    if_revision: Annotated[int | None, _NUMBER] = None


class NewValue(parsing.Body):
    """A value to write."""

    #: The value in Base64; at most 512 KiB before encoding.
    value: str
    #: Delete the key after this many milliseconds. Without it, the key does not expire.
    ttl_ms: Annotated[int | None, _NUMBER] = None
    #: Write only if the key has this revision; 0 means that the key must not exist.
    if_revision: Annotated[int | None, _NUMBER] = None


class Transaction(parsing.Body):
    """Writes that are applied atomically."""

    #: New values by key, in Base64; null deletes the key. At most 128.
    writes: dict[str, str | None]
    #: Required revisions by key; 0 means that the key must not exist.
    if_revisions: dict[str, Annotated[int, _NUMBER]] = Field(default_factory=dict)
    #: TTLs in milliseconds, for those of the written keys that expire.
    ttls_ms: dict[str, Annotated[int, _NUMBER]] = Field(default_factory=dict)


class KeyList(parsing.Body):
    """Keys to read."""

    #: At most 10,000. Each must start with the parameter `prefix`.
    keys: Annotated[list[str], Field(max_length=READ_KEYS_MAX)]


class Increment(parsing.Body):
    """An addition to a counter."""

    #: The amount; may be negative.
    by: Annotated[int, fields.Whole(-fields.ID_MAX - 1, fields.ID_MAX)] = 1
    #: If this request creates the key, delete it after this many milliseconds.
    ttl_ms: Annotated[int | None, _NUMBER] = None


class Expiry(parsing.Body):
    """A new TTL of a key."""

    #: Delete the key after this many milliseconds. Without it, the key no longer expires.
    ttl_ms: Annotated[int | None, _NUMBER] = None
    #: Only if the key has this revision.
    if_revision: Annotated[int | None, _NUMBER] = None


class ExpiryChanged(TypedDict):
    """A key after a write."""

    key: str
    #: The new revision; 0 if the key does not exist.
    revision: int
    #: When the key expires, in Unix milliseconds; null if it does not.
    expires_ms: int | None


class Incremented(ExpiryChanged):
    """A counter after an addition."""

    #: The new value.
    counter: int


class KeyCount(TypedDict):
    """The number of keys with a prefix."""

    count: int


class Transacted(TypedDict):
    """The result of a committed transaction."""

    #: The revision of all its writes.
    revision: int


class PrefixDeleted(TypedDict):
    """The result of deleting a prefix."""

    #: Number of keys that were deleted.
    deleted: int


class ValuesAnswer(TypedDict):
    """A page of values, sorted by key. An empty page marks the end."""

    items: list[ValueDocument]


class ValueWritten(TypedDict):
    """A key that was written or deleted."""

    key: str
    #: The new revision. For a deleted key, its last revision, or 0 if the key did not exist.
    revision: int


class Values:
    """Handlers of keys and values."""

    def __init__(self, core: Server, events: Events) -> None:
        self._core = core
        self._events = events

    async def index(
        self, request: Request, query: ValuesParameters
    ) -> Json[ValuesAnswer] | EventStream:
        """List values, as a stream if the caller accepts one.

        Each page is read at its own revision; `/api/v1/value-snapshot` reads all at one.

        A stream starts with the existing values. Each message has `event` (`put` or `deleted`) and
        `data` (the change). After a `reset` event, all values are sent again; any key not among
        them has been deleted. A `revision` event ends a group of related messages. `id` is the
        revision to resume after. It is 0 inside a listing or a transaction, so a client that is
        disconnected there gets a `reset`.
        """
        if accepts_stream(request):
            reader = Resumption.of(request, query, query.after_revision)
            await self._core.read_barrier()  # If this fails, the client can try another server.
            return self._events.new_stream(lambda send: self._watch(query.prefix, reader, send))
        items = await self._core.list_values(query.prefix, query.after, stale=False)
        # The page size depends on the values' sizes, so only an empty page marks the end.
        link = next_page(request, max(len(items), 1), [item["key"] for item in items])
        return Json({"items": list(items)}, link)

    async def _watch(self, prefix: str, reader: Resumption, send: Send) -> None:
        watch, is_listing = next(watch_numbers), False
        try:
            while not self._events.is_stopping:
                following = self._core.next_values(watch, prefix, reader.revision, reader.mark)
                news = await self._events.keeping_alive(following, send, needs_leader=True)
                if news is None:
                    return
                is_listing = is_listing or news["reset"]
                if parts := b"".join(_frames(news, reader, is_listing=is_listing)):
                    await send_chunk(send, parts)
                is_listing = is_listing and news["more"]
        except PASSING:
            return  # The client will reconnect.
        finally:
            self._core.close_watch(watch)

    async def snapshot(self, request: Request, query: SnapshotParameters) -> Json[ValuesPage]:
        """Get the values with a prefix, as they were at one revision."""
        read: ValueRead = {
            "list": {"prefix": query.prefix, "after": query.after, "limit": query.limit}
        }
        return Json(await self._core.read_document(read))

    async def get_many(
        self, request: Request, query: ScopeParameters, body: KeyList
    ) -> Json[ValuesPage]:
        """Get those of several keys that exist, at one revision.

        A token that has a grant instead of the scope must give a `prefix` that the grant covers.
        """
        if not all(checked_key(key, "keys").startswith(query.prefix) for key in body.keys):
            raise parsing.invalid_field("keys", "each must start with the parameter prefix")
        return Json(await self._core.read_document({"get": {"keys": body.keys}}))

    async def count(self, request: Request, query: ScopeParameters) -> Json[KeyCount]:
        """Count the keys with a prefix."""
        count = await self._core.read({"count": {"prefix": query.prefix}}, stale=False)
        return Json({"count": count})

    async def show(self, request: Request) -> Json[ValueDocument]:
        """Get a value."""
        key = request.path_params["key"]
        found = await self._core.get_value(key, stale=False)
        if found is None:
            raise Problem(404, "value_not_found", f"there is no key {key}")
        return Json(found)

    async def put(self, request: Request, body: NewValue) -> Json[ValueWritten]:
        """Write a value. On success, it is on disk on a majority of the servers."""
        key = request.path_params["key"]
        value = _decode_base64(body.value)
        if body.ttl_ms is None:
            revision = await self._core.put_value(key, value, body.if_revision)
        else:
            conditions = [] if body.if_revision is None else [(key, body.if_revision)]
            transaction = ([(key, value, None)], conditions, [(key, body.ttl_ms)])
            revision, _, _ = await self._core.update(transaction)
        return Json({"key": key, "revision": revision})

    async def increment(self, request: Request, body: Increment) -> Json[Incremented]:
        """Add to a counter, which is a decimal integer of 64 bits. A missing key counts as 0."""
        key = request.path_params["key"]
        updated = await self._core.update(
            {"increment": {"key": key, "by": body.by, "ttl_ms": body.ttl_ms}}
        )
        return Json({**_written_key(key, updated), "counter": updated[1]})

    async def expire(self, request: Request, body: Expiry) -> Json[ExpiryChanged]:
        """Change when a key expires. The key keeps its value, and gets a new revision."""
        key = request.path_params["key"]
        updated = await self._core.update(
            {"expire": {"key": key, "ttl_ms": body.ttl_ms, "if_revision": body.if_revision}}
        )
        return Json(_written_key(key, updated))

    async def transact(self, request: Request, body: Transaction) -> Json[Transacted]:
        """Write and delete several keys at once, if all conditions hold."""
        for key in (*body.writes, *body.if_revisions, *body.ttls_ms):
            checked_key(key, "key")
            access.check_within(request, f"kv:rw:{key}")
        values = body.writes.items()
        writes = [
            (key, None if text is None else _decode_base64(text), None) for key, text in values
        ]
        conditions = [*body.if_revisions.items()]
        if not body.ttls_ms:
            return Json({"revision": await self._core.transact(writes, conditions)})
        revision, _, _ = await self._core.update((writes, conditions, [*body.ttls_ms.items()]))
        return Json({"revision": revision})

    async def delete(self, request: Request, query: ValueParameters) -> Json[ValueWritten]:
        """Delete a key. Deleting a key that does not exist is not an error."""
        key = request.path_params["key"]
        revision = await self._core.delete_value(key, query.if_revision)
        return Json({"key": key, "revision": revision})

    async def delete_prefix(self, request: Request, query: PrefixParameters) -> Json[PrefixDeleted]:
        """Delete all keys with a prefix atomically. Needs feature level 9."""
        return Json({"deleted": await self._core.delete_prefix(query.prefix)})


def _written_key(key: str, updated: Updated) -> ExpiryChanged:
    revision, _, expires_at = updated
    expires_ms = None if expires_at is None else round(expires_at * 1000)
    return {"key": key, "revision": revision, "expires_ms": expires_ms}


def _frames(news: ValueUpdates, reader: Resumption, *, is_listing: bool) -> Iterator[bytes]:
    """Encode a batch of changes as server-sent events."""
    changes, end = news["changes"], {"revision": news["revision"]}
    if news["reset"]:
        yield frame(0, "reset", end)
    for next_index, change in enumerate(changes, 1):
        revision = change["revision"]
        is_last = (
            changes[next_index]["revision"] != revision
            if next_index < len(changes)
            else not news["more"]
        )
        # Only the end of a batch has a mark, so a client that wants marks can resume only there.
        is_whole = is_last and not is_listing and not reader.wants_marks
        kind = "deleted" if change["value"] is None else "put"
        yield frame(revision if is_whole else 0, kind, change)
    if news["more"]:
        return
    position = reader.id_at(news["revision"], news.get("mark", 0))
    if changes or is_listing:
        yield frame(position, "revision", end)
    elif reader.wants_marks:
        yield frame(position, "position", {})


def _decode_base64(text: str) -> bytes:
    """Decode base64, and reject any text that is not in canonical form."""
    with contextlib.suppress(binascii.Error, ValueError):
        value = base64.b64decode(text, validate=True)
        if len(text) <= _VALUE_CHARACTERS_MAX and base64.b64encode(value).decode() == text:
            return value
    expected = f"expected base64 of at most {VALUE_BYTES_MAX // 1024} KiB"
    raise parsing.invalid_field("value", expected)

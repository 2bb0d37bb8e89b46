"""Handlers of `/api/v1/values`: keys and values, and a stream of their changes."""

from __future__ import annotations

import base64
import binascii
import contextlib
from collections.abc import Iterator
from typing import Annotated, TypedDict

from pydantic import Field
from starlette.requests import Request
from starlette.types import Send

from zlayer_native._bridge.server import Server
from zlayer_native.api.messages import compat, fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.links import next_page
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.messages.resume_position import Marks, Resumption
from zlayer_native.api.routes.events import Events, EventStream, accepts_stream, frame, send_chunk
from zlayer_native.api.security import access
from zlayer_native.errors import PASSING
from zlayer_native.model.coordination import watch_numbers
from zlayer_native.model.generated.coordination import ValueDocument, ValueUpdates
from zlayer_native.model.generated.views import ValuesPage
from zlayer_native.model.limits import VALUE_BYTES_MAX

#: Maximum length of a value in base64.
_VALUE_CHARACTERS_MAX = (VALUE_BYTES_MAX + 2) // 3 * 4


class ValuesParameters(Marks):
    """Query parameters for listing or watching values."""

    #: Only keys with this prefix.
    prefix: str = ""
    #: Only keys after this one; pass the last key of the previous page. Not valid for a stream.
    after: str = ""
    #: Only changes since this revision. For streams only; the `Last-Event-ID` header takes
    #: precedence.
    after_revision: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0


class SnapshotParameters(parsing.Parameters):
    """Query parameters for a snapshot of values."""

    #: Only keys with this prefix.
    prefix: str = ""


class PrefixParameters(parsing.Parameters):
    """Query parameters for deleting a prefix."""

    #: The prefix of the keys to delete; not empty.
    prefix: str


class ValueParameters(parsing.Parameters):
    """Query parameters for a conditional delete."""

    #: Delete only if the key has this revision.
    if_revision: Annotated[int | None, fields.Whole(0, fields.ID_MAX)] = None


class NewValue(parsing.Body):
    """A value to write."""

    #: The value in Base64; at most 64 KiB before encoding.
    value: str
    #: Write only if the key has this revision; 0 means that the key must not exist.
    if_revision: Annotated[int | None, fields.Whole(0, fields.ID_MAX)] = None


class Transaction(parsing.Body):
    """Writes that are applied atomically."""

    #: New values by key, in Base64; null deletes the key. At most 128.
    writes: dict[str, str | None]
    #: Required revisions by key; 0 means that the key must not exist.
    if_revisions: dict[str, Annotated[int, fields.Whole(0, fields.ID_MAX)]] = Field(
        default_factory=dict
    )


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
            own_ids = compat.prints_ids(request)
            await self._core.read_barrier()  # If this fails, the client can try another server.
            return self._events.new_stream(
                lambda send: self._watch(query.prefix, reader, send, own_ids=own_ids)
            )
        items = await self._core.list_values(query.prefix, query.after, stale=False)
        # The page size depends on the values' sizes, so only an empty page marks the end.
        link = next_page(request, max(len(items), 1), [item["key"] for item in items])
        return Json({"items": list(items)}, link)

    async def _watch(self, prefix: str, reader: Resumption, send: Send, *, own_ids: bool) -> None:
        watch, is_listing = next(watch_numbers), False
        try:
            while not self._events.is_stopping:
                following = self._core.next_values(watch, prefix, reader.revision, reader.mark)
                news = await self._events.keeping_alive(following, send, needs_leader=True)
                if news is None:
                    return
                is_listing = is_listing or news["reset"]
                if parts := b"".join(_frames(news, reader, is_listing=is_listing, own_ids=own_ids)):
                    await send_chunk(send, parts)
                is_listing = is_listing and news["more"]
        except PASSING:
            return  # The client will reconnect.
        finally:
            self._core.close_watch(watch)

    async def snapshot(self, request: Request, query: SnapshotParameters) -> Json[ValuesPage]:
        """Get all values with a prefix, as they were at one revision."""
        return Json(await self._core.snapshot_document(query.prefix))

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
        revision = await self._core.put_value(key, _decode_base64(body.value), body.if_revision)
        return Json({"key": key, "revision": revision})

    async def transact(self, request: Request, body: Transaction) -> Json[Transacted]:
        """Write and delete several keys at once, if all conditions hold."""
        for key in (*body.writes, *body.if_revisions):
            access.check_within(request, f"kv:rw:{key}")
        values = body.writes.items()
        writes = [
            (key, None if text is None else _decode_base64(text), None) for key, text in values
        ]
        return Json({"revision": await self._core.transact(writes, [*body.if_revisions.items()])})

    async def delete(self, request: Request, query: ValueParameters) -> Json[ValueWritten]:
        """Delete a key. Deleting a key that does not exist is not an error."""
        key = request.path_params["key"]
        revision = await self._core.delete_value(key, query.if_revision)
        return Json({"key": key, "revision": revision})

    async def delete_prefix(self, request: Request, query: PrefixParameters) -> Json[PrefixDeleted]:
        """Delete all keys with a prefix atomically. Needs feature level 9."""
        return Json({"deleted": await self._core.delete_prefix(query.prefix)})


def _frames(
    news: ValueUpdates, reader: Resumption, *, is_listing: bool, own_ids: bool
) -> Iterator[bytes]:
    """Encode a batch of changes as server-sent events. With `own_ids`, each id is its revision."""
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
        yield frame(revision if is_whole or own_ids else 0, kind, change)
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

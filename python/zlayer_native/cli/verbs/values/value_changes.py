"""Follows changes of values over the HTTP stream, without duplicates across reconnects."""

from collections.abc import Iterator
from typing import cast

from zlayer_native.cli import output
from zlayer_native.client.generated.paths import VALUES
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.event_stream import follow
from zlayer_native.errors import ApiError
from zlayer_native.library.values.known_values import KnownValues
lazy from zlayer_native.model.generated.coordination import ValueChange

_CHANGES = ("put", "deleted")


def follow_values(api: Api, prefix: str, after: int) -> Iterator[ValueChange]:
    """Yield all current values, or the changes since the revision `after`; then follow changes.

    Where the server lists all values again, only what differs is yielded, deletions included.

    Raises:
        ApiError: the first connection failed, or a later error is permanent.
    """
    known = KnownValues()
    # The keys received so far while the server lists all values; otherwise None.
    listed: set[str] | None = None
    pending: list[
        ValueChange
    ] = []  # Buffered until the `revision` frame; resent after a reconnect.

    def is_news(change: ValueChange) -> bool:
        value = None if change["value"] is None else change["value"]["value"]
        return known.is_news(change["key"], value, change["revision"])

    def note_break(error: ApiError | None, revision: int) -> None:
        pending.clear()
        reason = "the stream ended" if error is None else str(error)
        output.note(f"{reason}; resuming after revision {revision}")

    for frame in follow(
        api,
        after,
        path=VALUES,
        query={"prefix": prefix},
        after_name="after_revision",
        unfinished=_CHANGES,
        on_break=note_break,
    ):
        if frame.kind == "reset":
            listed = set()
            if after:
                output.note(
                    f"some changes since revision {after} are no longer known: all values follow,"
                    " and a key that is not among them has been deleted"
                )
                known = KnownValues()
        elif frame.kind in _CHANGES:
            change = cast("ValueChange", frame.document)
            if listed is None:
                pending.append(change)
                continue
            listed.add(change["key"])
            if is_news(change):
                yield change
        elif frame.kind == "revision":
            if listed is not None:
                deleted = known.missing_from(listed)
                revision = frame.revision
                pending.extend({"key": key, "revision": revision, "value": None} for key in deleted)
                # From here on, `known` has every value that the caller has received.
                listed, after = None, 0
            yield from filter(is_news, pending)
            pending.clear()

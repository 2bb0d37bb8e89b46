"""Joins the parts of a watch of values into batches of whole transactions."""

from collections.abc import AsyncGenerator

from zlayer_native.errors import WatchCompacted
from zlayer_native.model.coordination import Values, watch_numbers
from zlayer_native.model.values import WatchPart


async def whole_batches(core: Values, prefix: str, after: int) -> AsyncGenerator[WatchPart]:
    """Yield complete listings, and changes that end at a transaction's end.

    Raises:
        WatchCompacted: `after` is set, and the watch can only continue with a listing.
    """
    watch = next(watch_numbers)
    seen = after
    try:
        while True:
            first = last = await core.next_changes(watch, prefix, seen)
            changes = first.changes
            while last.more:
                last = await core.next_changes(watch, prefix, seen)
                if last.reset or last.reopened:
                    first, changes = last, []  # The watch has reconnected, and starts over.
                changes += last.changes
            if first.reset and after:
                raise WatchCompacted(f"changes since revision {after} are no longer kept")
            if first.reset or first.revision != seen:
                seen = first.revision
                yield WatchPart(changes, seen, first.reset)
    finally:
        core.close_watch(watch)

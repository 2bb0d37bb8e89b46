"""Client of the event stream (server-sent events); reconnects without a gap."""

import json
import random
import re
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.generated.paths import EVENTS
from zlayer_native.client.http.client import Api
from zlayer_native.client.request_parts import Query
from zlayer_native.errors import ApiError
from zlayer_native.system.backoff import backoff

#: Kind of the frame that reports a gap.
LOST = "lost"
#: Kind of the frame that has only an id.
_POSITION = "position"
_ID = re.compile(r"([0-9]{1,20})(?:-([0-9a-f]{16}))?")

#: Maximum length of a line in bytes. The largest value takes less than 100 KiB.
_LINE_BYTES_MAX = 1024 * 1024
#: Initial and maximum delay before reconnecting, in seconds.
_PAUSE_FIRST, _PAUSE_MAX = 0.1, 5.0


@dataclass(frozen=True)
class Frame:
    """A server-sent event. After a reconnect, the stream resumes after `revision`.

    `mark` is sent back with that revision, so that the server can tell whether the revision belongs
    to its own history of changes, which a restore replaces.
    """

    kind: str
    revision: int
    document: dict[str, Any]
    mark: str = ""


def follow(
    api: Api,
    after: int,
    *,
    classes: Sequence[str] = (),
    path: str = EVENTS,
    query: Mapping[str, str] | None = None,
    after_name: str = "after",
    unfinished: Collection[str] = (),
    on_break: Callable[[ApiError | None, int], None],
    pause: Callable[[float], None] = time.sleep,
) -> Iterator[Frame]:
    """Yield events above revision `after`, without end.

    Args:
        api: the server's API.
        after: the newest revision that the caller has seen.
        classes: only events of these classes; none for all.
        path: path of another stream than that of events.
        query: more parameters.
        after_name: name of the parameter that carries the revision to resume after.
        unfinished: kinds of frames that the stream is never resumed after.
        on_break: called with the error and the revision to resume after; once for each lost
            connection, not for each try.
        pause: sleeps for seconds.

    Raises:
        ApiError: the first connection failed, or a later error is permanent.
    """
    opened = False
    reported = False
    delays = backoff(_PAUSE_FIRST, _PAUSE_MAX)
    mark = ""
    while True:
        broken: ApiError | None = None
        try:
            parameters: Query = {after_name: after, "class": [*classes], **(query or {})}
            with api.stream(path, parameters, mark) as response:
                opened = True
                for frame in frames(response.iter_bytes()):
                    if frame.kind not in unfinished:
                        after, mark = frame.revision, frame.mark
                    if frame.kind != _POSITION:
                        reported, delays = False, backoff(_PAUSE_FIRST, _PAUSE_MAX)
                        yield frame
        except ApiError as error:
            if not (opened and is_transient(error)):
                raise
            broken = error
        if not reported:
            on_break(broken, after)
            reported = True
        pause(next(delays) * random.uniform(0.5, 1.0))  # noqa: S311 - spreads reconnects.


def frames(pieces: Iterator[bytes]) -> Iterator[Frame]:
    """Parse the frames of a stream; a frame that was cut off is left out.

    Raises:
        ApiError: it is no event stream of ours.
    """
    fields: dict[str, str] = {}
    for line in _lines(pieces):
        if line:
            name, _, value = line.partition(":")
            if name:  # A line without a name is a keepalive comment.
                fields[name] = value.removeprefix(" ")
        elif fields:
            yield _frame(fields)
            fields = {}


def _lines(pieces: Iterator[bytes]) -> Iterator[str]:
    pending = b""
    for piece in pieces:
        pending += piece
        *lines, pending = pending.split(b"\n")
        for line in lines:
            yield line.removesuffix(b"\r").decode("utf-8", "replace")
        if len(pending) > _LINE_BYTES_MAX:
            raise _unexpected_response()


def _frame(fields: dict[str, str]) -> Frame:
    try:
        document = json.loads(fields["data"])
        position = _ID.fullmatch(fields["id"])
        if not isinstance(document, dict) or position is None:
            raise ValueError("frame")
        return Frame(fields.get("event", ""), int(position[1]), document, position[2] or "")
    except KeyError, ValueError, RecursionError:
        raise _unexpected_response() from None


def _unexpected_response() -> ApiError:
    return ApiError("the response is not a zlayer event stream", code="not_our_api")

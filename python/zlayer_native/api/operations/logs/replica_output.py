"""Reads one replica's log for a response, and tracks its cursor and any gaps."""

import base64
import codecs
import re
from typing import cast

from zlayer_native.api.operations.logs import response_splitting
from zlayer_native.api.operations.logs.cursors import Cursor, DeliveredPrefix
from zlayer_native.model.output import missing_logs
from zlayer_native.model.output.lines import MISSING, Piece, Progress, RawPiece
lazy from zlayer_native._bridge.calls import Administers
lazy from zlayer_native.model.generated.services import (
    FormerReplica,
    LogLine,
    LogsPart,
    LogsQuery,
    ReplicaView,
)

#: A position beyond the end of every log. Reading there returns the position of the log's end.
END_OF_LOG = (1 << 63) - 1

#: States of a replica that may have no log yet.
_STARTING_STATES = ("fetching", "installing", "starting")

#: The guard's message about output that could not be written to disk.
_DROPPED = re.compile(r"[0-9]+ bytes of output were dropped")


def raw_bytes_of(record: LogLine) -> bytes:
    """Return the bytes of a record that came over a stream; empty for a polled record."""
    return cast("dict[str, bytes]", record).get("raw", b"")


class ReplicaOutput:
    """Collects the next pieces of a replica's output, and moves its cursor past them.

    Args:
        core: a server's core.
        service: name of the service.
        replica: the replica, present or former.
        cursor: where to start; it is advanced in place.
        since_ms: only output from this time on, Unix milliseconds.
        task: only the output of this task, where the replica is a lane of a job.
        may_lack_log: the replica may have ended before it wrote a log, so a missing log is no
            error.
        why_gone: what the reader is told if the log is not there.
        is_over: nothing more will be written, even if the replica has not ended yet.
        with_bytes: add `data` to the pieces whose text differs from the written bytes.
        is_raw: return pieces with their bytes as `raw` and no text, if they came over a stream.
    """

    def __init__(
        self,
        core: Administers,
        service: str,
        replica: ReplicaView | FormerReplica,
        cursor: Cursor,
        since_ms: int,
        task: int | None = None,
        *,
        may_lack_log: bool = False,
        why_gone: str = missing_logs.REPLICA_REASON,
        is_over: bool = False,
        with_bytes: bool = False,
        is_raw: bool = False,
    ) -> None:
        self._is_raw = is_raw
        self._why_gone = why_gone
        self._is_over = is_over
        self._with_bytes = with_bytes
        self._task = task
        self._may_lack_log = may_lack_log or replica.get("state") in _STARTING_STATES
        self._core = core
        self._service = service
        self._since_ms = since_ms
        self.replica = replica
        self.cursor = cursor
        self.pieces: list[Piece] = []
        #: Why the log can't be read now; empty if it can.
        self.error = ""
        #: Whether the last read was truncated to fit the response.
        self.is_cut = False
        self._end = cursor.position if cursor.is_done else None
        self._has_ended = cursor.is_done
        self._has_gap = False

    @property
    def has_more(self) -> bool:
        """Whether output remains, up to where the log ended when this response was started."""
        return not self.error and (self._end is None or self.cursor.position < self._end)

    def progress(self) -> Progress:
        """Return how far the replica's log has been read."""
        return {
            "fence": self.replica["fence"],
            "slot": self.replica["slot"],
            "node_id": self.replica["node_id"],
            "node_name": self.replica["node_name"],
            "position": self.cursor.position,
            "end": self._end,
            "ended": self._has_ended,
            "failed": bool(self.error),
            "gap": self._has_gap,
        }

    async def fetch(self) -> LogsPart | None:
        """Fetch the output after the cursor; None if the worker has no session."""
        part = await self._read_at(self.cursor.position, self._since_ms)
        if part is None or part["error"]:
            return part
        if part["records"] and self._end is None:
            last = await self._read_at(END_OF_LOG, self._since_ms)
            if last is not None and not last["error"]:
                self._end = last["next"]
        if part["skipped"] and self._since_ms:
            # If even the oldest retained record is before `since_ms`, nothing that was requested is
            # lost.
            oldest = await self._read_at(0, 0)
            if oldest and oldest["records"] and oldest["records"][0]["at_ms"] < self._since_ms:
                part["skipped"] = 0
        return part

    def take(self, part: LogsPart | None, room: int | None = None) -> None:
        """Consume the result of `fetch`. After a failure the cursor does not move.

        Args:
            part: what `fetch` returned.
            room: maximum bytes of JSON to add to `pieces`; the rest is left for the next part.
        """
        if part is None:
            self.error = "its worker is not connected"
        elif not part["error"]:
            self._add_unseen_pieces(part, room)
        elif not part["ended"]:
            self.error = part["error"]
        else:
            self._handle_permanent_error(part["error"], missing_logs.code_of(part))

    def _handle_permanent_error(self, error: str, code: str) -> None:
        """Handle an error that a retry would not change."""
        if code == "unknown" and not self.cursor.position and self._may_lack_log:
            self._end = 0  # It has no log yet.
        else:
            self.error = self._why_gone if code in ("unknown", "deleted") else error
            self._has_gap = True

    def _add_unseen_pieces(self, part: LogsPart, room: int | None) -> None:
        """Add the unseen pieces of a read. If they don't all fit, the read will be repeated."""
        cursor, first = self.cursor, len(self.pieces)
        before = (cursor.position, dict(cursor.unfinished), self._end)
        shown, cursor.shown = cursor.shown, DeliveredPrefix()
        self._add_records(part)
        new = self.pieces[first:]
        if shown.characters and (rest := response_splitting.strip_prefix(shown, new)) is not None:
            new = rest
        else:
            shown = DeliveredPrefix()
        taken = self.pieces[first:] = (
            new if room is None else response_splitting.truncate_to_fit(new, room)
        )
        self.is_cut = taken != new
        if self.is_cut:
            cursor.position, cursor.unfinished, self._end = before
            cursor.shown = response_splitting.extend_prefix(shown, taken)
            cursor.is_done = self._has_ended = False

    def _add_records(self, part: LogsPart) -> None:
        records, position = part["records"], self.cursor.position
        at_ms = records[0]["at_ms"] if records else 0
        if part["skipped"]:
            self._report_gap(at_ms, f"{part['skipped']} bytes of its log were rotated away")
            # Without `since_ms`, the first read asks only for what is retained, so a rotated start
            # is no gap.
            self._has_gap |= bool(position or self._since_ms)
        elif part["next"] < position:
            self._report_gap(at_ms, "its log was deleted while it was read")
            self._has_gap = True
        for record in records:
            if record["stream"] == "guard" and _DROPPED.match(record["text"]):
                self._report_gap(record["at_ms"], record["text"].rstrip("\n"))
                self._has_gap = True
            elif self._is_raw and record["stream"] != "guard" and "raw" in record:
                self._finish_characters()
                self._add_piece(record["at_ms"], record["stream"], "?", record.get("task"))
                cast("RawPiece", self.pieces[-1]).update({"text": "", "raw": raw_bytes_of(record)})
            else:
                text, data = self._content_of(record)
                self._add_piece(record["at_ms"], record["stream"], text, record.get("task"), data)
        self.cursor.position = part["next"]
        if not records:
            self._end = part["next"]
        if part["ended"] or (self._is_over and not self.has_more):
            self._finish_characters()
        if part["ended"]:
            self._has_ended = True
            self.cursor.is_done = "state" not in self.replica  # A current replica may restart.

    def _content_of(self, record: LogLine) -> tuple[str, bytes | None]:
        """Return the text of a record, and its bytes if they are requested and known."""
        unfinished, stream, encoded = self.cursor.unfinished, record["stream"], record.get("data")
        is_exact = "\ufffd" not in record["text"]
        if not (raw := raw_bytes_of(record)):
            if not self._with_bytes or not (encoded or (is_exact and unfinished.get(stream))):
                return self._text_of(record), None
            raw = base64.b64decode(encoded) if encoded else record["text"].encode()
        data = unfinished.get(stream, b"") + raw
        text, used = codecs.utf_8_decode(data, "replace", False)
        unfinished[stream] = data[used:]
        return text, data[:used]

    def _text_of(self, record: LogLine) -> str:
        """Return the text of a record, completing a character that was split across records."""
        unfinished, stream, text = self.cursor.unfinished, record["stream"], record["text"]
        head, tail = bytes(record.get("head", ())), bytes(record.get("tail", ()))
        if not (head or tail or unfinished.get(stream)):
            return text
        text = text[len(head) : len(text) - bool(tail)]
        partial = unfinished.get(stream, b"") + head
        joined, used = codecs.utf_8_decode(partial, "replace", bool(text or tail))
        unfinished[stream] = partial[used:] + tail
        return joined + text

    def _finish_characters(self) -> None:
        at_ms = self.pieces[-1]["at_ms"] if self.pieces else 0
        for stream, partial in self.cursor.unfinished.items():
            self._add_piece(at_ms, stream, partial.decode(errors="replace"), data=partial)
        self.cursor.unfinished.clear()

    def _report_gap(self, at_ms: int, text: str) -> None:
        self._finish_characters()
        self._add_piece(at_ms, MISSING, f"{text}\n")

    def _add_piece(
        self, at_ms: int, stream: str, text: str, task: int | None = None, data: bytes | None = None
    ) -> None:
        if not text:
            return
        piece: Piece = {
            "replica": self.replica["name"],
            "node_name": self.replica["node_name"],
            "fence": self.replica["fence"],
            "at_ms": at_ms,
            "stream": stream,
            "text": text,
        }
        if data and self._with_bytes and "\ufffd" in text:
            piece["data"] = base64.b64encode(data).decode()
        if task is not None:
            piece.update({"replica": f"{self._service}.{task}", "task": task})
        self.pieces.append(piece)

    async def _read_at(self, position: int, since_ms: int) -> LogsPart | None:
        query: LogsQuery = {
            "node_id": self.replica["node_id"],
            "service": self._service,
            "slot": self.replica["slot"],
            "fence": self.replica["fence"],
            "cursor": position,
            "since_ms": since_ms,
        }
        if self._task is not None:
            query["task"] = self._task
        return await self._core.admin_request({"read_logs": query})

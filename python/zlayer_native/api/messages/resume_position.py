"""The position at which a stream resumes: a revision and, if the reader asks for it, a mark.

A revision alone can be ambiguous: a cluster that is restored from a copy of its data folder reuses
revisions, and each node in mode `static` counts its own. A *mark* is a number that identifies the
history to which a revision belongs. Event ids stay plain numbers for readers that do not ask for
marks.
"""

import re
from dataclasses import dataclass

from starlette.requests import Request

from zlayer_native.api.messages import fields, parsing

#: Header that asks for marks. Its value is the mark of the revision in the query; 0 for none.
MARK_HEADER = "zlayer-mark"

_MARK = re.compile(r"[0-9a-f]{16}")


class Marks(parsing.Parameters):
    """Parameter of streams that can be resumed."""

    #: Format each stream `id` as `REVISION-MARK`, and start with a `position` event that has only
    #: an id. A client that reconnects with such an id is notified if the cluster has since been
    #: restored.
    marks: fields.Switch = False


@dataclass(frozen=True)
class Resumption:
    """A reader's position in a stream.

    Attributes:
        revision: the last revision that the reader has seen.
        mark: the mark that came with that revision; 0 for none.
        wants_marks: whether event ids should include marks.
    """

    revision: int
    mark: int = 0
    wants_marks: bool = False

    @classmethod
    def of(cls, request: Request, query: Marks, revision: int) -> Resumption:
        """Parse `Last-Event-ID`, or else use the revision from the query.

        Raises:
            Problem: a header can't be read.
        """
        mark = request.headers.get(MARK_HEADER)
        wants_marks = query.marks or mark is not None
        if resumed := request.headers.get("last-event-id"):
            number, _, mark = resumed.partition("-")
            if not _MARK.fullmatch(mark):
                number, mark = resumed, None
            revision = parsing.whole_number("Last-Event-ID", number, 0, fields.ID_MAX)
        elif mark not in (None, "0") and not _MARK.fullmatch(mark or ""):
            raise parsing.invalid_field(
                MARK_HEADER, "expected 0, or the 16 hex digits from an event's id"
            )
        return cls(revision, int(mark or "0", 16), wants_marks or mark is not None)

    def id_at(self, revision: int, mark: int) -> str:
        """Return the event id with which this reader resumes after a revision."""
        return f"{revision}-{mark:016x}" if self.wants_marks else str(revision)

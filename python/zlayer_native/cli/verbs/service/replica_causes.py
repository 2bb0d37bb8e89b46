"""During `--wait`, shows why replicas are not ready, with their last lines of output."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, cast

from zlayer_native.cli import output
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.output.lines import OutputLines, Piece
from zlayer_native.model.services import rollout
from zlayer_native.model.text import cluster_clock, text

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import (
        FormerReplica,
        Output,
        ReplicaView,
        ServiceShown,
    )

#: Maximum number of distinct causes to show, and of output lines for each; about one screen.
_CAUSES_MAX, _LINES_MAX = 5, 10
_LINE_CHARACTERS_MAX = 400
#: Milliseconds for which a failing probe is a normal part of a start.
_STARTING_MS = 5000
#: Parts of a log that are read to find its end; of a longer log, only the last seconds are read.
_PARTS_MAX, _RECENT_SECS = 8, 5


class ReplicaCauses:
    """Prints each cause once on standard error, with the last lines of a replica that has it.

    Args:
        api: the API.
        name: name of the service.
        version: the version that is waited for.
    """

    def __init__(self, api: Api, name: str, version: int) -> None:
        self._api = api
        self._name = name
        self._version = version
        self._causes: set[str] = set()
        self._lines: set[str] = set()

    def show_new(self, service: ServiceShown) -> None:
        """Print the causes that were not known before."""
        for replica in cast("list[ReplicaView]", rollout.in_trouble(service)):
            is_starting = replica["state"] == "starting" and not replica["restarts"]
            if is_starting and (replica["since_ms_ago"] or 0) < _STARTING_MS:
                continue
            if replica["detail"] not in self._causes and len(self._causes) < _CAUSES_MAX:
                self._causes.add(replica["detail"])
                output.note(rollout.cause(replica))
                self._show_lines(service, replica)

    def show_remarks(self, service: ServiceShown) -> None:
        """Print what nodes say of healthy replicas, such as a limit that is not enforced."""
        for remark in rollout.remarks(service):
            output.note(remark)

    def show_last(self, service: ServiceShown) -> None:
        """At the end of a wait that failed, print the last lines of a replica that is to blame."""
        unwell = [item for item in service["replicas"] if item["state"] != "healthy"]
        candidates: list[ReplicaView | FormerReplica] = [*unwell, *reversed(service["former"])]
        for replica in candidates:
            if replica["version"] == self._version:
                self._show_lines(service, replica)
                return

    def _show_lines(self, service: ServiceShown, replica: ReplicaView | FormerReplica) -> None:
        has_ended = replica in service["former"]
        shares_slot = sum(other["slot"] == replica["slot"] for other in service["replicas"]) > 1
        read = partial(
            self._api.service_logs_show,
            self._name,
            slot=replica["slot"],
            previous=has_ended,
            fence=replica["fence"] if shares_slot and not has_ended else None,
        )
        recent_ms = int((cluster_clock.now() - _RECENT_SECS) * 1000)
        with contextlib.suppress(ApiError):  # The wait goes on without the output.
            lines = self._last_lines(lambda cursors: read(cursors=cursors))
            if lines is None:
                lines = self._last_lines(lambda cursors: read(cursors=cursors, since_ms=recent_ms))
            if lines and not self._lines.issuperset(lines):  # A crash loop repeats itself.
                self._lines.update(lines)
                for line in lines:
                    output.note(f"  {replica['name']} | {line}")

    def _last_lines(self, read_after: Callable[[str], Output]) -> list[str] | None:
        """Return the last lines that the program wrote; None if its log is too long to read."""
        reader = OutputLines()
        cursors = ""
        last: deque[Piece] = deque(maxlen=_LINES_MAX)
        for _ in range(_PARTS_MAX):
            part = read_after(cursors)
            if not part["items"]:
                last.extend(reader.end())
                return [text.plain(line["text"][:_LINE_CHARACTERS_MAX]) for line in last]
            written = [item for item in part["items"] if item["stream"] in ("stdout", "stderr")]
            last.extend(reader.take(written, ()))
            cursors = part["cursors"]
        return None

"""Output of a service's replicas as lines, for as long as somebody reads."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass

from zlayer_native._bridge.server import Server
from zlayer_native._process_bound import short_traceback
from zlayer_native._public import public
from zlayer_native.cluster.lock import Duration, seconds
from zlayer_native.errors import PASSING, ServiceNotFound
from zlayer_native.services.lines import Piece, is_progress_bar, lines_of
from zlayer_native.services.output import read_last_output, read_output
from zlayer_native.services.output_reader import OutputReader

#: Seconds between two looks for more output. Chosen: people read no faster.
_PERIOD_SECS = 0.2


@public
@dataclass(frozen=True)
class OutputLine:
    """A line that a replica wrote.

    Attributes:
        replica: service and slot, such as `web.3`.
        node: name of the replica's node.
        stream: `stdout`, `stderr`, `guard` for the node's messages about the replica, or `missing`:
            output is lost here or can't be read, and the text says why.
        text: the line without its line ending.
        at_ms: when it was written, in Unix milliseconds of the node's clock; 0 if not known.
    """

    replica: str
    node: str
    stream: str
    text: str
    at_ms: int

    @classmethod
    def of(cls, line: Piece) -> OutputLine:
        """Create an instance from a reassembled line."""
        node, stream = line["node_name"], line["stream"]
        return cls(line["replica"], node, stream, line["text"], line["at_ms"])


@short_traceback
async def read_lines(
    core: Server,
    name: str,
    *,
    follow: bool,
    since: Duration | None,
    slot: int | None,
    previous: bool,
) -> AsyncIterator[OutputLine]:
    """Yield the lines that replicas write; see `ClusterServices.logs`."""
    since_ms = 0
    if since is not None:
        since_ms = int((core.cluster_time_s() - seconds(since, "since")) * 1000)
    reader = OutputReader()
    while follow or not reader.is_at_end:
        try:
            part = await read_output(
                core, name, reader.cursors, slot=slot, since_ms=since_ms, previous=previous
            )
        except PASSING:
            if not follow:
                raise
            await asyncio.sleep(_PERIOD_SECS)
            continue
        except ServiceNotFound:
            async for line in _last_lines(core, name, reader, since_ms):
                yield OutputLine.of(line)
            raise
        for block in reader.take(part):
            for line in lines_of(block):
                yield OutputLine.of(line)
        for line in reader.take_waiting(is_progress_bar) if follow else ():
            yield OutputLine.of(line)
        if follow and not part["items"]:
            await asyncio.sleep(_PERIOD_SECS)
    for line in reader.end():
        yield OutputLine.of(line)


async def _last_lines(
    core: Server, name: str, reader: OutputReader, since_ms: int
) -> AsyncIterator[Piece]:
    """Yield what the replicas of a service that was removed wrote last."""
    for replica in reader.unfinished():
        place = {"node_id": replica["node_id"], "slot": replica["slot"], "fence": replica["fence"]}
        cursors, has_more = reader.cursors, True
        while has_more:
            part = await read_last_output(
                core, name, cursors, since_ms=since_ms, brief=False, **place
            )
            for block in reader.take_last(replica, part):
                for line in lines_of(block):
                    yield line
            cursors, has_more = part["cursors"], part["cursors"] != cursors
    for line in reader.end():
        yield line

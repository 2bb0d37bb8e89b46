"""Yields the output of replicas and tasks as lines."""

import contextlib
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from zlayer_native._public import public
from zlayer_native.client.connection.cluster_backend import ClusterBackend
from zlayer_native.client.following.application_output import ApplicationOutput
from zlayer_native.client.following.output import run_output, service_output
from zlayer_native.client.following.read_backend import Backend
from zlayer_native.errors import ServiceNotFound, ZLayerError
from zlayer_native.model.output.lines import MISSING, Piece, is_progress_bar, lines_of
from zlayer_native.model.output.run_reader import RunOutputReader
from zlayer_native.model.output.service_reader import OutputReader
from zlayer_native.system.process_bound import short_traceback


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


async def _since_ms(backend: ClusterBackend, age: float) -> int:
    return max(0, int((await backend.now() - age) * 1000))


def _lines(blocks: Iterable[Piece]) -> Iterator[OutputLine]:
    return (OutputLine.of(line) for block in blocks for line in lines_of(block))


@short_traceback
async def read_lines(
    backend: ClusterBackend,
    name: str,
    which: Mapping[str, Any],
    *,
    follow: bool,
    tail: int | None,
    age: float | None = None,
) -> AsyncIterator[OutputLine]:
    """Yield the lines that replicas write; see `ClusterServices.logs`."""
    if age is not None:
        which = {**which, "since_ms": await _since_ms(backend, age)}
    reader = OutputReader(tail)
    gone = None
    try:
        parts = service_output(backend, name, reader, which, follow=follow)
        async with contextlib.aclosing(parts):
            async for part in parts:
                for line in _lines(reader.take(part)):
                    yield line
                for line in _lines(reader.take_waiting(is_progress_bar) if follow else ()):
                    yield line
    except ServiceNotFound as error:
        gone = error
    for line in _lines(reader.end()):
        yield line
    if gone is not None:
        raise gone


@short_traceback
async def read_task_lines(
    backend: Backend, name: str, reader: RunOutputReader, *, follow: bool
) -> AsyncIterator[OutputLine]:
    """Yield the lines that tasks write; see `ClusterJobs.logs`."""
    async with contextlib.aclosing(run_output(backend, name, reader, follow=follow)) as parts:
        async for part in parts:
            for line in _lines((*reader.take(part), *reader.take_waiting(is_progress_bar))):
                yield line


@short_traceback
async def read_application_lines(
    backend: ClusterBackend, app: str, *, follow: bool, tail: int | None, age: float | None
) -> AsyncIterator[OutputLine]:
    """Yield the lines that an application's members write; see `ClusterApps.logs`."""
    application = await backend.applications.show(app)
    since_ms = 0 if age is None else await _since_ms(backend, age)
    logs = ApplicationOutput(backend, application, follow=follow, since_ms=since_ms, tail=tail)
    async with contextlib.aclosing(logs.parts()) as parts:
        async for index, part in parts:
            name, reader = logs.readers[index]
            if isinstance(part, ZLayerError):
                yield OutputLine(name, "", MISSING, str(part), 0)
                continue
            blocks = [*reader.take(part), *(reader.take_waiting(is_progress_bar) if follow else ())]
            for line in _lines(blocks):
                yield line
    for line in _lines(logs.end()):
        yield line

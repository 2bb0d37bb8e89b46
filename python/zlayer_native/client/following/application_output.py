"""The output of an application: that of its services, and of the newest run of each job."""

from collections.abc import AsyncGenerator, Iterator
from typing import Any

from zlayer_native.client.following.output import merged, run_output, service_output
from zlayer_native.client.following.read_backend import Backend
from zlayer_native.errors import ZLayerError
from zlayer_native.model.output.lines import Piece
from zlayer_native.model.output.run_reader import RunOutputReader
from zlayer_native.model.output.service_reader import OutputReader
lazy from zlayer_native.model.generated.applications import ApplicationView


class ApplicationOutput:
    """Reads the output of an application's current services and jobs.

    Attributes:
        readers: the name and the reader of each member.
    """

    def __init__(
        self,
        backend: Backend,
        app: ApplicationView,
        *,
        follow: bool,
        since_ms: int,
        tail: int | None,
    ) -> None:
        self.readers: list[tuple[str, OutputReader | RunOutputReader]] = []
        self._flows: list[AsyncGenerator[Any]] = []
        for member in (item for item in app["members"] if item["version"]):
            name = member["name"]
            reader: OutputReader | RunOutputReader
            if member["kind"] == "job":
                reader = RunOutputReader(follow=follow, since_ms=since_ms, tail=tail)
                self._flows.append(run_output(backend, name, reader, follow=follow))
            else:
                reader = OutputReader(tail)
                which = {"since_ms": since_ms, "slot": None, "previous": False}
                self._flows.append(service_output(backend, name, reader, which, follow=follow))
            self.readers.append((name, reader))

    def parts(self) -> AsyncGenerator[tuple[int, Any | ZLayerError]]:
        """Yield (index in `readers`, next chunk of output), or the error that ended a stream."""
        return merged(self._flows)

    def end(self) -> Iterator[Piece]:
        """Yield the output that the service readers still buffer, such as an unterminated line."""
        for _, reader in self.readers:
            if isinstance(reader, OutputReader):
                yield from reader.end()

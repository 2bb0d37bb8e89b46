"""Dispatches each stream that a caller opens to the module for its kind."""

import asyncio
import contextlib
import importlib
import math
from collections.abc import Callable, Collection

from zlayer_native.errors import Refused, Unreachable, ZLayerError
from zlayer_native.model.streams.socket_stream import SocketStream
from zlayer_native.model.streams.stream import ALIVE_SECS
from zlayer_native.replicas.streams.call import Call
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import first_of, spawn
lazy from zlayer_native.model.generated.session import NewReplica
lazy from zlayer_native.replicas.driver import Driver

#: The module for each kind. It is imported on first use: most workers never need it.
_KINDS = {
    "logs": "logs",
    "usage": "usage",
    "volumes": "volumes",
    "exec": "commands",
    "attach": "commands",
    "cp": "copying",
    "port-forward": "ports",
    "image": "images",
    "checks": "checks",
}
#: The stream kinds that give access to the inside of a replica. The server records an event for
#: each, unless the replica is missing.
_ENTERING = ("exec", "attach", "cp", "port-forward")
#: Maximum open streams per worker. Each has two descriptors, and up to 2 MiB of buffers.
STREAMS_MAX = 256
#: Seconds in which a caller has to name the kind.
_OPEN_SECS = 10.0
#: Seconds after which an idle stream is closed. An attached task may be silent for longer.
_IDLE_SECS = 24 * 3600

_log = get_logger(__name__)


class StreamServer:
    """The open streams of a worker.

    Args:
        driver: runs the replicas.
        assignment: as in `Call`.
        refused: the kinds that the configuration turns off.
    """

    def __init__(
        self,
        driver: Driver,
        assignment: Callable[[int], NewReplica | None],
        refused: Collection[str],
    ) -> None:
        self._driver, self._assignment, self._refused = driver, assignment, refused
        self._tasks: set[asyncio.Task[None]] = set()
        #: Set once the replicas of an earlier process are adopted. Streams wait for it, since those
        #: replicas would otherwise seem not to be running.
        self.has_adopted = asyncio.Event()

    def serve(self, descriptor: int) -> None:
        """Serve a stream in the background."""
        task = spawn(self._serve(descriptor), "zlayer-stream")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def close(self) -> None:
        """End all streams."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _serve(self, descriptor: int) -> None:
        with await SocketStream.of(descriptor) as stream, contextlib.suppress(ZLayerError):
            try:
                await self._answer(stream)
            except Unreachable:
                raise
            except (ZLayerError, OSError) as error:
                await stream.send({"refused": str(error), "code": getattr(error, "code", "failed")})
            except (KeyError, TypeError, ValueError) as error:
                await stream.send({"refused": f"malformed request: {error!r}", "code": "invalid"})
            # Let the caller close first. If we closed, a frame that the caller sends next could
            # make it lose our last frames.
            await first_of(stream.discard(), _send_keepalives(stream, _IDLE_SECS))

    async def _answer(self, stream: SocketStream) -> None:
        async with asyncio.timeout(_OPEN_SECS):
            opening, _ = await stream.receive()
        kind = opening["kind"]
        self._check(kind)
        module = importlib.import_module(f"{__package__}.{_KINDS[kind]}")
        call = Call(kind, opening["replica"], self._driver, self._assignment, opening.get("lanes"))
        if call.replica:
            _log.info(
                "a caller opened a stream", kind=kind, replica=call.replica, by=opening["caller"]
            )
        await self.has_adopted.wait()
        if kind in _ENTERING and not (
            call.is_replica_here or (kind == "cp" and call.has_left_files)
        ):
            await stream.send({"accepted": True, "is_missing": True})
            raise Refused(f"{call.label} is not running", code="not_running")
        await stream.send({"accepted": True})
        idle_secs = math.inf if kind == "attach" else _IDLE_SECS
        await first_of(module.serve(stream, call), _send_keepalives(stream, idle_secs))

    def _check(self, kind: str) -> None:
        if kind not in _KINDS:
            raise Refused(f"its worker does not know {kind!r}: upgrade it", code="older_worker")
        if kind in self._refused:
            raise Refused(f"its worker has {kind} in services.refuse", code="not_granted")
        if len(self._tasks) > STREAMS_MAX:
            raise Refused(f"its worker has {STREAMS_MAX} open streams", code="limit_reached")


async def _send_keepalives(stream: SocketStream, idle_secs: float) -> None:
    """Send empty frames, so that a handler that isn't reading notices when its caller is gone."""
    idle = 0.0
    while idle < idle_secs:
        before = stream.frames
        await asyncio.sleep(ALIVE_SECS)
        idle = idle + ALIVE_SECS if stream.frames == before else 0
        await stream.send({})
    raise Refused(f"the stream has carried nothing for {idle_secs / 3600:g} hours", code="idle")

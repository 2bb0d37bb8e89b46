"""Client of a worker's guard, which runs the replicas: `rust/zlayer-guard/README.md`."""

import asyncio
import builtins
import contextlib
import itertools
import os
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from dataclasses import dataclass
from operator import itemgetter
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.model.streams import frames
from zlayer_native.model.streams.socket_stream import SocketStream
from zlayer_native.replicas.guard_program import start_guard
from zlayer_native.system.supervision import spawn

#: Version of the protocol.
VERSION = 1
#: Timeout of a request in seconds. The guard never waits for a replica before it responds.
ANSWER_SECS = 30.0
#: Maximum subfolders in one request, which keeps it within a frame and the guard responsive.
_SUBFOLDERS_MAX = 128
_SOCKET = "guard.sock"
#: The longest path that a socket's address holds, in bytes.
_SOCKET_PATH_MAX = 107


class GuardRefused(ZLayerError):
    """The guard refused a request; nothing was changed. `code` is a stable name."""

    def __init__(self, message: str, *, code: str = "") -> None:
        super().__init__(message)
        self.code = code


class GuardGone(ZLayerError):
    """The connection to the guard ended.

    After reconnecting, the guard sends its full state again.
    """


class GuardSilent(ZLayerError):
    """The guard has not answered in time. It may still carry the request out."""

    def __init__(self, message: str = "") -> None:
        super().__init__(message or f"the guard has not answered within {ANSWER_SECS:g} s")


@dataclass(frozen=True, slots=True)
class LogRecord:
    """A piece of a replica's output, as it was read."""

    unix_ms: int
    #: `stdout`, `stderr`, or `guard` for its own lines.
    stream: str
    data: bytes
    #: Index of the task that wrote the output, if the log is that of a job's replica.
    task: int | None = None


@dataclass(frozen=True, slots=True)
class LogChunk:
    """A part of a log. `next` is the cursor of the part after it."""

    fence: int
    next: int
    #: Bytes that were rotated away between the requested cursor and the first record.
    skipped: int
    #: The log is complete; no more records will follow.
    ended: bool
    records: tuple[LogRecord, ...]
    #: The search for a task's records has paused at `next`, before the end of the log.
    paused: bool = False


class GuardClient:
    """One connection to a guard. Several requests may be in flight at once."""

    def __init__(self, stream: SocketStream) -> None:
        self._stream = stream
        self._ids = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[tuple[Any, bytes]]] = {}
        #: The latest state of each changed replica by name; None for one that was forgotten.
        self._changed: dict[str, dict[str, Any] | None] = {}
        self._woken = asyncio.Event()
        self._gone = False
        self._receiver = spawn(self._receive(), "zlayer-guard-client")
        #: The guard's response to `hello`.
        self.hello: dict[str, Any] = {}

    @classmethod
    async def connect(cls, folder: Path) -> GuardClient:
        """Connect to the guard that listens in a folder.

        Raises:
            OSError: no guard is listening.
            GuardRefused: the guard uses another protocol version.
        """
        with socket_path(folder) as path:
            _, stream = await asyncio.get_running_loop().create_unix_connection(SocketStream, path)
        client = cls(stream)
        try:
            await client._greet()
        except BaseException:
            await client.close()
            raise
        return client

    @classmethod
    async def open(cls, folder: Path, *, cgroup: str = "auto") -> GuardClient:
        """Connect to the guard of a folder; start one if none listens.

        Raises:
            ZLayerError: the guard could not start, or uses another protocol version.
        """
        with contextlib.suppress(FileNotFoundError, ConnectionRefusedError):
            return await cls.connect(folder)
        await start_guard(folder, cgroup=cgroup)
        return await cls.connect(folder)

    @property
    def spec_version(self) -> int:
        """The latest version of a replica's specification that the guard reads."""
        return int(self.hello.get("spec_version", 1))

    @property
    def until_released_ms(self) -> int:
        """The retention time that means "keep the log until `release`"."""
        return int(self.hello["until_released_ms"])

    async def start(self, spec: Mapping[str, Any]) -> dict[str, Any]:
        """Start a replica and return its state. Repeating the request changes nothing."""
        return self._as_state(await self._ask("start", spec=dict(spec)))

    async def stop(
        self, replica: str, fence: int, *, timeout_ms: int | None = None
    ) -> dict[str, Any]:
        """Ask a replica to stop; it has ended when its `phase` is `ended`."""
        response = await self._ask("stop", replica=replica, fence=fence, timeout_ms=timeout_ms)
        return self._as_state(response)

    async def hand_tasks(self, replica: str, fence: int, handed: Mapping[str, Any]) -> None:
        """Replace the list of tasks that a job's replica is to run."""
        await self._ask("tasks", replica=replica, fence=fence, handed=handed)

    async def mark_clean(
        self, replica: str, fence: int, root: str, subfolders: Sequence[str], *, reset: bool
    ) -> None:
        """Have the guard watch subfolders of a lane's folder, and let the next task start.

        With `reset`, the guard first drops the lane's other watches.
        """
        for first in range(0, len(subfolders), _SUBFOLDERS_MAX):
            end = first + _SUBFOLDERS_MAX
            part = {"root": root, "subfolders": subfolders[first:end]}
            place = {"reset": reset and first == 0, "resume": end >= len(subfolders)}
            await self._ask("clean", replica=replica, fence=fence, **part, **place)

    async def forget(self, replica: str, fence: int) -> None:
        """Drop an ended replica. Its logs stay as long as its policy says."""
        await self._ask("forget", replica=replica, fence=fence)

    async def release(self, replica: str, fence: int) -> None:
        """Delete the log of an ended replica, unless it has a retention time."""
        await self._ask("release", replica=replica, fence=fence)

    async def write(
        self, replica: str, fence: int, stream: str, text: str, keep_ms: int | None = None
    ) -> None:
        """Append to a replica's log, also before its start; then it is kept for `keep_ms`."""
        text = text.encode(errors="replace").decode()  # A file's name need not be UTF-8.
        await self._ask(
            "write", replica=replica, fence=fence, stream=stream, text=text, keep_ms=keep_ms
        )

    async def list(self) -> builtins.list[dict[str, Any]]:
        """Return the states of all replicas."""
        response: list[dict[str, Any]] = await self._ask("list")
        return response

    async def renew_lease(self, until_boot_ms: int) -> int:
        """Tell the guard when the worker's lease ends; return the deadline that it will use."""
        response: int = await self._ask("lease", until_boot_ms=until_boot_ms)
        return response

    async def set_address(self, address: str) -> None:
        """Tell the guard the node's present IP address."""
        await self._ask("address", ip=address)

    async def upgrade(self, program: Path) -> None:
        """Make the guard re-exec as another program. Replicas and this connection survive."""
        await self._ask("upgrade", path=str(program))
        await self._greet()

    async def shutdown(self, *, timeout_ms: int | None = None) -> None:
        """Stop all replicas; the guard ends with the last one."""
        await self._ask("shutdown", timeout_ms=timeout_ms)

    async def logs(
        self,
        replica: str,
        *,
        fence: int | None = None,
        cursor: int = 0,
        since_unix_ms: int = 0,
        wait_ms: int = 0,
        max_bytes: int = 64 << 10,
        task: int | None = None,
        hold: bool = False,
    ) -> LogChunk:
        """Return a chunk of a log; wait for it up to `wait_ms` if there is none yet.

        With `hold`, tasks that wait for a reader learn that it has read everything before `cursor`.
        """
        head, data = await self._request(
            "logs",
            replica=replica,
            fence=fence,
            cursor=cursor,
            since_unix_ms=since_unix_ms,
            wait_ms=wait_ms,
            max_bytes=max_bytes,
            task=task,
            hold=hold,
        )
        records = tuple(_records(head, data))
        paused = head.get("paused", False)
        return LogChunk(
            head["fence"], head["next"], head["skipped"], head["ended"], records, paused
        )

    async def watch(self) -> AsyncIterator[tuple[str, dict[str, Any] | None]]:
        """Yield each replica's state now and after each change; None when it was forgotten.

        Raises:
            GuardGone: the connection ended.
        """
        with contextlib.suppress(GuardSilent):  # The states arrive once the guard responds again.
            await self._ask("watch")
        while True:
            while self._changed:
                name = next(iter(self._changed))
                yield name, self._changed.pop(name)
            if self._gone:
                raise GuardGone("the guard closed the connection")
            self._woken.clear()
            await self._woken.wait()

    async def close(self) -> None:
        """Close the connection. The guard and its replicas keep running."""
        self._receiver.cancel()
        self._stream.close()
        with contextlib.suppress(asyncio.CancelledError):
            await self._receiver
        await self._stream.discard()

    @staticmethod
    def _as_state(response: Any) -> dict[str, Any]:
        state: dict[str, Any] = response
        return state

    async def _greet(self) -> None:
        self.hello = await self._ask("hello", min_version=VERSION, max_version=VERSION)

    async def _ask(self, verb: str, **fields: Any) -> Any:
        return (await self._request(verb, **fields))[0]

    async def _request(self, verb: str, **fields: Any) -> tuple[Any, bytes]:
        if self._gone:
            raise GuardGone("the guard closed the connection")
        number = next(self._ids)
        frame = frames.pack({"id": number, "do": verb, **fields})
        response: asyncio.Future[tuple[Any, bytes]] = asyncio.get_running_loop().create_future()
        self._waiting[number] = response
        try:
            self._stream.put(frame)
            async with asyncio.timeout(ANSWER_SECS + fields.get("wait_ms", 0) / 1000):
                return await response
        except TimeoutError:
            raise GuardSilent from None
        finally:
            self._waiting.pop(number, None)

    async def _receive(self) -> None:
        try:
            while True:
                self._handle_message(*frames.unpack(await self._stream.receive_frame()))
        except ZLayerError, ValueError:
            pass
        finally:
            self._gone = True
            self._woken.set()
            for response in self._waiting.values():
                if not response.done():
                    response.set_exception(GuardGone("the guard closed the connection"))

    def _handle_message(self, message: dict[str, Any], data: bytes) -> None:
        if message.get("event") == "replica":
            state = message["replica"]
            self._changed[state["replica"]] = state
            self._woken.set()
        elif message.get("event") == "forgotten":
            self._changed[message["name"]] = None
            self._woken.set()
        elif (response := self._waiting.get(message.get("id", 0))) and not response.done():
            if (error := message.get("error")) is not None:
                response.set_exception(GuardRefused(error["message"], code=error["code"]))
            else:
                response.set_result((message["ok"], data))


def _records(head: Mapping[str, Any], data: bytes) -> Iterator[LogRecord]:
    """Yield the records of a response, task by task."""
    places = head["records"]
    if "tasks" not in head:
        yield from _merge_records(places, data)
        return
    first = offset = 0
    for task, group in itertools.groupby(head["tasks"]):
        task_places = places[first : first + len(list(group))]
        length = sum(map(itemgetter(2), task_places))
        yield from _merge_records(task_places, data[offset : offset + length], task)
        first, offset = first + len(task_places), offset + length


def _merge_records(
    places: list[tuple[int, str, int]], data: bytes, task: int | None = None
) -> Iterator[LogRecord]:
    """Yield the records of one task; neighbours with the same time and stream become one.

    An unbuffered program has a record for each line, so no Python code here runs once per record.
    """
    offset = 0
    for (unix_ms, stream), neighbours in itertools.groupby(places, itemgetter(0, 1)):
        lengths = map(itemgetter(2), neighbours)
        # The guard's own messages are not joined: a reader recognises each by its first words.
        for length in lengths if stream == "guard" else [sum(lengths)]:
            yield LogRecord(unix_ms, stream, data[offset : offset + length], task)
            offset += length


@contextlib.contextmanager
def socket_path(folder: Path) -> Iterator[str]:
    """Yield the path of the guard's socket, via /proc/self/fd if the real path is too long."""
    path = folder / _SOCKET
    if len(bytes(path)) <= _SOCKET_PATH_MAX:
        yield str(path)
        return
    descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{descriptor}/{_SOCKET}"
    finally:
        os.close(descriptor)


async def end_guard(folder: Path, *, timeout_ms: int | None = None) -> None:
    """Shut down the guard in a folder, if any, and wait until it has stopped its replicas."""
    with contextlib.suppress(FileNotFoundError, ConnectionRefusedError, GuardGone):
        guard = await GuardClient.connect(folder)
        try:
            await guard.shutdown(timeout_ms=timeout_ms)
            async for _ in guard.watch():
                pass
        finally:
            await guard.close()


async def empty_guard(folder: Path) -> None:
    """Stop and forget the replicas of the guard in a folder, if one listens there.

    The guard stays: a service manager may have started it in a unit of its own.
    """
    with contextlib.suppress(FileNotFoundError, ConnectionRefusedError, GuardGone):
        guard = await GuardClient.connect(folder)
        try:
            remaining = {state["replica"]: state["fence"] for state in await guard.list()}
            for name, fence in remaining.items():
                await guard.stop(name, fence)
            changes = guard.watch()
            while remaining:
                name, state = await anext(changes)
                if name in remaining and state is not None and state["phase"] == "ended":
                    await guard.forget(name, remaining.pop(name))
        finally:
            await guard.close()

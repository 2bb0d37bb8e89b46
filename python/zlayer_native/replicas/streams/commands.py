"""The stream kinds `exec` (a command in a replica) and `attach` (an interactive task)."""

import asyncio
import contextlib
import dataclasses
import socket
from pathlib import Path

from zlayer_native.errors import Refused, Unreachable
from zlayer_native.model.streams import frames
from zlayer_native.model.streams.frames import Head
from zlayer_native.model.streams.socket_stream import SocketStream
from zlayer_native.model.streams.stream import Stream
from zlayer_native.replicas.account import Account
from zlayer_native.replicas.guard import (
    ANSWER_SECS,
    VERSION,
    GuardSilent,
    socket_path,
)
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.streams.call import Call
from zlayer_native.replicas.streams.stdio import Stdio
from zlayer_native.replicas.workdir import container_folder
from zlayer_native.system.supervision import first_of, start
lazy from zlayer_native.replicas.streams.other_user import account_for

#: Shell conventions: the exit code of a program that can't start, and the offset for signals.
_NOT_STARTED, _SIGNALLED = 127, 128


async def serve(stream: Stream, call: Call) -> None:
    """Run what the first frame asks for."""
    request, _ = await stream.receive()
    argv = request.get("argv", [])
    account = None
    if (other := request.get("as")) is not None and call.kind == "exec":
        argv, account = other["argv"], await _account(call, other["user"])
        await stream.send({"as": other["user"]})
    await run(stream, call, argv, request.get("terminal"), account)


async def _account(call: Call, name: object) -> Account:
    if (replica := call.assignment(call.fence)) is None:
        raise Refused(f"{call.label} is being stopped", code="not_running")
    container = container_folder(call.processes.folder, call.replica)
    return await Bulkhead(replica["service"]).call(
        "looking up an account", account_for, name, replica["spec"], container, call.label
    )


async def run(
    stream: Stream,
    call: Call,
    argv: list[str],
    terminal: Head | None = None,
    account: Account | None = None,
) -> None:
    """Have the guard run a command, and relay its input and output. The last frame is `exit`."""
    driver, fence = call.processes, call.fence
    env = {"TERM": str(terminal["term"])} if terminal else {}
    request: Head = {"do": "attach", "replica": call.replica, "fence": fence, "env": env}
    if call.kind != "attach":
        request |= {"do": "exec", "argv": argv}
    uid = driver.uid_of(fence)
    if account is not None and account.ids is not None:
        request |= {"env": env | account.variables, "user": dataclasses.asdict(account.ids)}
        uid = account.ids.uid
    with contextlib.closing(Stdio(terminal["size"] if terminal else None, uid)) as stdio:
        guard = await _ask_guard(driver.folder, request, stdio.theirs)
        stdio.hand_over()
        notes: list[str] = []

        async def end() -> int:
            try:
                async with asyncio.timeout(ANSWER_SECS):
                    await _answer(guard, call)  # The answer to `hello`.
            except TimeoutError:
                raise GuardSilent from None
            if call.kind == "attach":
                await _answer(guard, call)
                driver.attended.note_caller(fence)
            status = await _answer(guard, call)
            if "error" in status:
                await stream.send({"fd": 2}, f"{status['error']}\n".encode())
            if (leftovers := status.get("stopped")) and call.kind == "exec":
                notes.append(_stopped_note(call, leftovers))
            return int(status.get("Code", _SIGNALLED + status.get("Signal", 0)))

        async def answer() -> None:
            await stdio.send_output(stream, ended)
            code = await ended
            for note in notes:  # After the command's own output.
                await stream.send({"fd": 2}, (note + ("\r\n" if terminal else "\n")).encode())
            await stream.send({"exit": code})

        ended = start(end())
        try:
            await first_of(stdio.take_input(stream), answer())
        finally:
            ended.cancel()
            guard.close()  # This makes the guard stop any remaining processes.


def _stopped_note(call: Call, count: int) -> str:
    processes = "1 process" if count == 1 else f"{count} processes"
    return (
        f"{call.label}: stopped {processes} that the command left running; run long work in the"
        " foreground, or as a job"
    )


async def _ask_guard(folder: Path, request: Head, descriptors: list[int]) -> SocketStream:
    """Send a request with descriptors to the guard, on a new connection."""
    hello = frames.pack({"id": 1, "do": "hello", "min_version": VERSION, "max_version": VERSION})
    frame = frames.pack({"id": 2, **request})
    with socket.socket(socket.AF_UNIX) as connection, socket_path(folder) as path:
        connection.setblocking(False)
        connection.connect(path)
        socket.send_fds(connection, [hello], descriptors)
        guard = await SocketStream.of(connection.detach())
    guard.put(frame)
    return guard


async def _answer(guard: SocketStream, call: Call) -> Head:
    try:
        answer, _ = await guard.receive()
    except Unreachable:
        raise Refused(f"{call.label}: its worker's guard has ended", code="not_running") from None
    if (error := answer.get("error")) is None:
        return answer["ok"] or {}
    if error["code"] == "spawn":
        return {"Code": _NOT_STARTED, "error": f"{call.label}: {error['message']}"}
    raise Refused(f"{call.label}: {error['message']}", code=error["code"])

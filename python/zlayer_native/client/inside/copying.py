"""Copies files and directories to and from replicas. An interrupted copy leaves nothing behind."""

import asyncio
import contextlib
import io
import os
import re
import sys
import tarfile
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from pathlib import Path, PurePosixPath
from stat import S_ISDIR
from typing import IO, Any, cast

from zlayer_native.client.following.read_backend import Backend, code_of
from zlayer_native.client.inside import targets
from zlayer_native.client.inside.commands import Command, inputs_of
from zlayer_native.errors import InvalidRequest, Refused, ZLayerError
from zlayer_native.model.streams.frames import Head
from zlayer_native.system.archives import packing, tar_messages
from zlayer_native.system.archives import unpacking as archives
from zlayer_native.system.archives.left_out import SHRANK, LeftOut, describe
from zlayer_native.system.archives.listing import Excludes, entries
from zlayer_native.system.files import presence
from zlayer_native.system.files.path_folders import local_folder
from zlayer_native.system.supervision import start
from zlayer_native.system.windows.names import why_not_here

#: Receives the bytes copied so far, and the total if it is known.
type OnProgress = Callable[[int, int | None], None]

#: Error code of a copy that finished without some files.
INCOMPLETE = "incomplete"
#: Maximum bytes of a tool's stderr that are kept, and characters of one error that are shown.
_ERRORS_MAX, _ERROR_MAX = 16 << 20, 1000
#: Matches the temporary name of an incomplete copy in the messages of the replica's tools.
_STAGED = r"(?<=^tar: )data|[^\s'\u2018]*\.zlayer-\w+/data(?:/\.(?=/))?"


async def copy(
    backend: Backend,
    source: str,
    destination: str,
    on_progress: OnProgress = lambda *_: None,
    *,
    exclude: Sequence[str] = (),
    run: int | None = None,
) -> None:
    """Copy as `cp -r` does. Either `source` or `destination` has the form `TARGET:PATH`.

    The source may be a task that has ended.

    Raises:
        InvalidRequest: both paths, or neither, have the form `TARGET:PATH`.
        Refused: the copy failed at one end. With the code `INCOMPLETE`, all was copied but for what
            the lines of the message name.
    """
    far_source = _split(source)
    far_destination = _split(destination)
    if (far := far_source or far_destination) is None or (far_source and far_destination):
        message = "expected one local path and one TARGET:PATH, such as web.0:report.csv"
        raise InvalidRequest(
            f"{message}; write a local name with a colon as ./NAME", code="invalid"
        )
    if "-" in (source, destination):
        message = (
            "`-` is no file here: pipe through `zlayerd exec -i NAME -- COMMAND`, or write ./-"
        )
        raise InvalidRequest(message, code="invalid")
    if run is not None and not far_source:
        raise InvalidRequest("a run can be chosen only for a copy from a task", code="invalid")
    excludes = Excludes([exclude] if isinstance(exclude, str) else exclude)
    try:
        if far_source:
            fetch = _Fetch(backend, far[1], destination, excludes, on_progress)
            left_out = await fetch.from_any(far[0], run)
        else:
            target = await targets.find(backend, far[0])
            left_out = await _send(backend, target, (source, far[1]), excludes, on_progress)
    except OSError as error:
        raise Refused(f"{error.filename or source}: {error.strerror}", code="failed") from None
    if left_out:
        raise Refused("\n".join(describe(left_out)), code=INCOMPLETE)


def _split(word: str) -> tuple[str, str] | None:
    target, colon, path = word.partition(":")
    if sys.platform == "win32" and (re.fullmatch("[A-Za-z]", target) or "\\" in target):
        return None
    return (target, path or ".") if colon and target and "/" not in target else None


def _name_in_folder(path: str) -> str:
    """Return the name that a copy of `path` gets inside a folder; empty for `dir/.`."""
    name = path.rstrip("/").rpartition("/")[2]
    return "" if name in (".", "..") else name


async def _stdout_chunks(command: Command, errors: bytearray) -> AsyncGenerator[bytes]:
    """Yield a command's standard output, and collect its standard error."""
    async with contextlib.aclosing(command.output()) as output:
        async for fd, data in output:
            if fd == 1:
                yield data
            elif len(errors) < _ERRORS_MAX:
                errors += data


async def _stdout_of_ended_task(command: Command, errors: bytearray) -> AsyncGenerator[bytes]:
    """Like `_stdout_chunks`, for a task that has ended."""
    try:
        async with contextlib.aclosing(_stdout_chunks(command, errors)) as chunks:
            async for chunk in chunks:
                yield chunk
    except Refused as error:
        if error.code == "not_running":
            raise Refused("its node has kept no files of it", code="no_files") from None
        raise


def _failure(label: str, code: int, errors: bytearray, sent: str = "") -> Refused:
    reason = errors[:_ERROR_MAX].decode(errors="replace").strip().partition("\n")[0]
    if sent:
        reason = re.sub(_STAGED, lambda _: sent, reason)
    if "Wrote only" in reason:  # GNU tar gives no reason for a short write.
        reason = f"the disk is full, or a quota is used up ({reason})"
    return Refused(f"{label}: {reason or f'the copy ended with {code}'}", code="failed")


async def _send(
    backend: Backend,
    target: targets.Target,
    ends: tuple[str, str],
    excludes: Excludes,
    on_progress: OnProgress,
) -> LeftOut:
    (source, path), left_out, errors = ends, LeftOut(), bytearray()
    real = Path(await asyncio.to_thread(os.path.realpath, source, strict=True))
    with local_folder(real.parent) as root:
        members = await asyncio.to_thread(entries, root, {"": real.name}, left_out, excludes)
        if "" not in members and not left_out:
            raise Refused(f"{source} is neither a file nor a folder", code="invalid")

        def chunks() -> Iterator[bytes]:
            done = 0
            total = sum(item.size for item in members.values())
            for chunk in packing.pack(root, members, left_out, "data"):
                yield chunk
                on_progress(min(done := done + len(chunk), total), total)
            if "" in left_out:
                raise Refused(f"{source}: {left_out['']}", code="failed")
            yield _last_entries([name for name, reason in left_out.items() if reason == SHRANK])

        async def inputs() -> AsyncGenerator[bytes]:
            async for piece in inputs_of(chunks()):
                yield piece
                await asyncio.sleep(0)  # Let other tasks run: a fast connection never blocks.

        with await target.open(backend, "cp") as stream:
            # A folder may be given a new name that ends with a slash.
            path = (
                (path.rstrip("/") or "/") if "" in members and S_ISDIR(members[""].mode) else path
            )
            name = _name_in_folder(os.path.splitdrive(source)[1].replace(os.sep, "/"))
            command = Command(stream, {"to": path, "name": name}, inputs())
            async for _ in _stdout_chunks(command, errors):
                pass
    if command.code:
        raise _failure(target.label, command.code, errors, str(Path(source)))
    return {str(Path(source, name)): reason for name, reason in left_out.items()}


def _last_entries(torn: Sequence[str]) -> bytes:
    """Return the archive's last entries, which mark it as `complete` or `partial`.

    `torn` names the files that shrank while they were read.
    """
    files = {f"torn/{at}": os.fsencode(name) for at, name in enumerate(torn)}
    packed = b""
    for name, data in (files | {"partial" if torn else "complete": b""}).items():
        (member := tarfile.TarInfo(name)).size = len(data)
        packed += member.tobuf() + data + bytes(-len(data) % tarfile.BLOCKSIZE)
    return packed + packing.END


class _Fetch:
    """An operation that downloads `path` from a replica or an ended task to this machine."""

    def __init__(
        self, backend: Backend, path: str, to: str, excludes: Excludes, on_progress: OnProgress
    ) -> None:
        self._backend = backend
        self._path = path
        self._destination = to
        self._excludes, self._on_progress = excludes, on_progress

    async def from_any(self, name: str, run: int | None) -> LeftOut:
        """Copy from the running replica with this name, or else from its ended task's files."""
        try:
            target = await targets.find(self._backend, name, run)
            return await self._copy_from(target, {"from": self._path})
        except Refused as error:
            is_over = error.code == "not_running"
            if not (ended := is_over and await targets.find_ended(self._backend, name, run)):
                raise
        errors: list[ZLayerError] = []
        for target, fences in ended.places:
            request = {"left": self._path, "task": ended.task, "fences": fences}
            try:
                left_out = await self._copy_from(target, request)
            except ZLayerError as error:
                # The task of an array may have run on another node than this one.
                is_elsewhere = not ended.is_single and code_of(error) not in ("failed", "invalid")
                if code_of(error) != "no_files" and not is_elsewhere:
                    raise
                errors.append(error)
                continue
            if errors and ended.is_single:
                self._backend.note(f"{target.label}: these are the files of an earlier attempt")
            return left_out
        raise next((item for item in errors if code_of(item) != "no_files"), ended.lacks(errors[0]))

    async def _copy_from(self, target: targets.Target, request: Head) -> LeftOut:
        final = _final_path(self._path, self._destination)
        errors = bytearray()
        request |= {"exclude": self._excludes.patterns} if self._excludes.patterns else {}
        with await target.open(self._backend, "cp") as stream:
            command = Command(stream, request, inputs_of(()))
            chunks = (_stdout_of_ended_task if "left" in request else _stdout_chunks)(
                command, errors
            )
            file = cast("IO[bytes]", _BlockingReader(chunks, self._on_progress))
            work = asyncio.to_thread(self._store, file, final, (target.label, command, errors))
            storing = start(work)
            try:
                return await asyncio.shield(storing)
            finally:
                stream.close()
                await asyncio.wait([storing])  # The thread removes its partial files.
                await chunks.aclose()

    def _store(self, file: IO[bytes], final: Path, far: tuple[str, Command, bytearray]) -> LeftOut:
        label, command, errors = far
        with archives.staging(final if presence.is_dir(final) else final.parent) as folder:
            try:
                left_out = archives.unpack(file, folder, depth=1, excludes=self._excludes).left_out
            except Refused:
                if command.code > 0:
                    raise _failure(label, command.code, errors) from None
                raise
            while file.read(1 << 16):  # Drain the stream to get the exit code.
                pass
            code = 0 if command.code == packing.LISTED_EXIT_CODE else command.code
            if code > tar_messages.EXIT_CODE_MAX or len(errors) >= _ERRORS_MAX:
                raise _failure(label, command.code, errors)
            by_tar = tar_messages.left_out_by_tar(bytes(errors), code)
            by_tar = {archives.staged_name(name): reason for name, reason in by_tar.items()}
            archives.discard(folder, by_tar)
            left_out |= {
                a: b for a, b in by_tar.items() if a.partition("/")[2] not in self._excludes
            }
            top = _only_entry(folder, f"{label}: {self._path}", left_out)
            if self._destination.endswith(("/", os.sep)) and not presence.is_dir(
                Path(self._destination)
            ):
                _check_folder(top, self._destination.rstrip(f"/{os.sep}"))
            archives.publish(top, final)
        shown = str(PurePosixPath(self._path, "x"))[:-1]
        return {
            re.sub(r"^[^/]*/", lambda _: shown, name): reason for name, reason in left_out.items()
        }


def _final_path(path: str, destination: str) -> Path:
    if presence.is_dir(final := Path(destination)):
        if reason := why_not_here(name := _name_in_folder(path)):
            raise Refused(f"{name}: {reason}; give the copy another name", code="invalid")
        return final.resolve() / name
    _check_folder(final.parent, str(final.parent))
    return final


def _check_folder(path: Path, name: str) -> None:
    if not presence.is_dir(path):
        raise Refused(f"there is no folder {name}", code="invalid")


def _only_entry(folder: Path, source: str, left_out: LeftOut) -> Path:
    if len(children := [*folder.iterdir()]) > 1:
        raise Refused("the replica has sent other files than were asked for", code="invalid")
    if not children or children[0].name in left_out:
        reason = next(iter(left_out.values()), "it is neither a file nor a folder")
        raise Refused(f"{source}: {reason}", code="failed")
    return children[0]


class _BlockingReader(io.RawIOBase):
    """A blocking file for another thread, fed by an async generator on the event loop."""

    def __init__(self, chunks: AsyncGenerator[bytes], on_progress: OnProgress) -> None:
        self._chunks = chunks
        self._on_progress = on_progress
        self._done = 0
        self._loop = asyncio.get_running_loop()

    def read(self, size: int = -1) -> Any:
        return asyncio.run_coroutine_threadsafe(self._next(), self._loop).result()

    async def _next(self) -> bytes:
        chunk = await anext(self._chunks, b"")
        self._done += len(chunk)
        self._on_progress(self._done, None)
        return chunk

"""Copies of files and folders to and from replicas. A copy that is cut leaves nothing."""

from __future__ import annotations

import asyncio
import contextlib
import io
import re
import tarfile
from collections.abc import AsyncGenerator, Callable, Iterator
from pathlib import Path
from stat import S_ISDIR
from typing import IO, Any, TypeAlias, cast

from zlayer_native.errors import InvalidRequest, Refused
from zlayer_native.following.backend import Backend
from zlayer_native.inside import archives, targets
from zlayer_native.inside.commands import Command, inputs_of
from zlayer_native.supervision import start

#: Takes the bytes that have been copied, and the whole if that is known.
OnProgress: TypeAlias = Callable[[int, int | None], None]

#: Characters of a tool's error that are shown.
_ERROR_MAX = 1000
#: What the replica's tools call a copy until it is complete.
_STAGED = r"(?<=^tar: )data|[^\s'\u2018]*\.zlayer-\w+/data(?:/\.(?=/))?"


async def copy(
    backend: Backend, source: str, destination: str, on_progress: OnProgress = lambda *_: None
) -> None:
    """Copy as `cp -r` does. One of the two is `TARGET:PATH`.

    Raises:
        InvalidRequest: both or none of them are.
        Refused: the copy failed at one end.
    """
    far_source, far_destination = _split(source), _split(destination)
    if (far := far_source or far_destination) is None or (far_source and far_destination):
        why = "expected one local path and one TARGET:PATH, such as web.0:report.csv"
        raise InvalidRequest(f"{why}; write a local name with a colon as ./NAME", code="invalid")
    if "-" in (source, destination):
        why = "`-` is no file here: pipe through `zlayerd exec -i NAME -- COMMAND`, or write ./-"
        raise InvalidRequest(why, code="invalid")
    target = await targets.find(backend, far[0])
    try:
        if far_source:
            await _fetch(backend, target, far[1], destination, on_progress)
        else:
            await _send(backend, target, source, far[1], on_progress)
    except OSError as error:
        raise Refused(f"{error.filename or source}: {error.strerror}", code="failed") from None


def _split(word: str) -> tuple[str, str] | None:
    target, colon, path = word.partition(":")
    return (target, path or ".") if colon and target and "/" not in target else None


def _name_in_folder(path: str) -> str:
    """Return the name that a copy gets in a folder; none for `dir/.`, whose contents are meant."""
    name = path.rstrip("/").rpartition("/")[2]
    return "" if name in (".", "..") else name


async def _data(command: Command, label: str, sent: str = "") -> AsyncGenerator[bytes]:
    """Yield a command's standard output; raise with its standard error if it fails."""
    errors = b""
    async with contextlib.aclosing(command.output()) as output:
        async for fd, data in output:
            if fd == 1:
                yield data
            else:
                errors = (errors + data)[:_ERROR_MAX]
    if command.code:
        why = errors.decode(errors="replace").strip().partition("\n")[0]
        if sent:
            why = re.sub(_STAGED, lambda _: sent, why)
        if "Wrote only" in why:  # GNU tar gives no reason for a short write.
            why = f"the disk is full, or a quota is used up ({why})"
        raise Refused(f"{label}: {why or f'the copy ended with {command.code}'}", code="failed")


async def _send(
    backend: Backend, target: targets.Target, source: str, path: str, on_progress: OnProgress
) -> None:
    root = Path(source)
    found = await asyncio.to_thread(archives.entries, root, [""])
    if not found:
        raise Refused(f"{source} is neither a file nor a folder", code="invalid")

    def chunks() -> Iterator[bytes]:
        done, whole = 0, sum(facts.st_size for facts in found.values())
        for chunk in archives.pack(root, found, "data"):
            yield chunk
            on_progress(min(done := done + len(chunk), whole), whole)
        yield tarfile.TarInfo("complete").tobuf() + archives.END

    async def inputs() -> AsyncGenerator[bytes]:
        async for piece in inputs_of(chunks()):
            yield piece
            await asyncio.sleep(0)  # A fast link never makes it wait.

    with await target.open(backend, "cp") as stream:
        # A folder may be given a new name that ends with a slash.
        path = (path.rstrip("/") or "/") if S_ISDIR(found[""].st_mode) else path
        request = {"to": path, "name": _name_in_folder(source)}
        async for _ in _data(Command(stream, request, inputs()), target.label, str(root)):
            pass


async def _fetch(
    backend: Backend, target: targets.Target, path: str, destination: str, on_progress: OnProgress
) -> None:
    final = _final(path, destination)

    def store(file: IO[bytes]) -> None:
        with archives.staging(final if final.is_dir() else final.parent) as folder:
            archives.unpack(file, folder, _only_entry)
            while file.read(1 << 16):  # Up to the exit code.
                pass
            if destination.endswith("/") and not Path(destination).is_dir():
                _check_folder(_only_entry(folder), destination.rstrip("/"))
            archives.publish(_only_entry(folder), final)

    with await target.open(backend, "cp") as stream:
        chunks = _data(Command(stream, {"from": path}, inputs_of(())), target.label)
        storing = start(asyncio.to_thread(store, cast("IO[bytes]", _Pulled(chunks, on_progress))))
        try:
            await asyncio.shield(storing)
        finally:
            stream.close()
            await asyncio.wait([storing])  # It removes what it has written.
            await chunks.aclose()


def _final(path: str, destination: str) -> Path:
    if (final := Path(destination)).is_dir():
        return final.resolve() / _name_in_folder(path)
    _check_folder(final.parent, str(final.parent))
    return final


def _check_folder(path: Path, name: str) -> None:
    if not path.is_dir():
        raise Refused(f"there is no folder {name}", code="invalid")


def _only_entry(folder: Path) -> Path:
    if len(found := [*folder.iterdir()]) != 1:
        raise Refused("the replica has sent other files than were asked for", code="invalid")
    return found[0]


class _Pulled(io.RawIOBase):
    """A file for another thread, whose bytes come from the event loop."""

    def __init__(self, chunks: AsyncGenerator[bytes], on_progress: OnProgress) -> None:
        self._chunks, self._on_progress, self._done = chunks, on_progress, 0
        self._loop = asyncio.get_running_loop()

    def read(self, size: int = -1) -> Any:
        return asyncio.run_coroutine_threadsafe(self._next(), self._loop).result()

    async def _next(self) -> bytes:
        chunk = await anext(self._chunks, b"")
        self._done += len(chunk)
        self._on_progress(self._done, None)
        return chunk

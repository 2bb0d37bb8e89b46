"""Operations on the artifacts that the servers store."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
from collections.abc import AsyncIterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from zlayer_native._bridge.calls import Administers
from zlayer_native.errors import ArtifactError

if TYPE_CHECKING:
    from zlayer_native.model.generated.admin import ArtifactVerb

#: Bytes that are collected for one write.
_WRITE_BYTES = 1 << 20
#: Bytes between two syncs. Chosen: the control log's syncs never wait behind more than this.
_SYNC_BYTES = 32 << 20


@dataclass(frozen=True)
class ArtifactOperations:
    """Stores and finds the artifact with the hash `sha256`. Every method raises `ArtifactError`."""

    core: Administers
    sha256: str

    async def offer(self, size: int) -> bool:
        """Return whether the cluster has the artifact; if not, check that it would be accepted."""
        try:
            await self._ask("find")
        except ArtifactError as error:
            if error.reason != "missing":
                raise
            await self._ask("admit", size)
            return False
        await self._ask("replicate", size)
        return True

    async def store(self, size: int, chunks: AsyncIterable[bytes]) -> None:
        """Verify and store the bytes; return once a majority of the servers has them on disk."""
        reserved = await self._ask("reserve", size)
        with contextlib.closing(_Upload(reserved, reserved.with_name(self.sha256))) as upload:
            buffer = bytearray()
            async for chunk in chunks:
                buffer += chunk
                if len(buffer) >= _WRITE_BYTES:
                    await asyncio.to_thread(upload.write, buffer)
                    buffer = bytearray()
            await asyncio.to_thread(upload.write, buffer)
            await asyncio.to_thread(upload.publish)
        await self._ask("replicate", size)

    async def file(self) -> Path:
        """Return this server's copy, after fetching it from another server if necessary."""
        return await self._ask("fetch")

    async def _ask(self, verb: ArtifactVerb, size: int = 0) -> Path:
        answer = await self.core.admin_request(
            {"artifact": {"sha256": self.sha256, "size": size, "verb": verb}}
        )
        return Path(answer["path"])


class _Upload:
    """An empty file `temporary` that becomes the artifact `path`, whose name is its hash."""

    def __init__(self, temporary: Path, path: Path) -> None:
        self._path = path
        self._temporary = temporary
        self._digest = hashlib.sha256()
        self._unsynced = 0
        with self._mapped_errors():
            self._file = temporary.open("ab")  # Truncating it would give its space back.

    def write(self, chunk: bytearray) -> None:
        self._digest.update(chunk)
        self._unsynced += len(chunk)
        with self._mapped_errors():
            self._file.write(chunk)
            if self._unsynced >= _SYNC_BYTES:
                self._sync()

    def publish(self) -> None:
        if (found := self._digest.hexdigest()) != self._path.name:
            raise ArtifactError(
                f"the uploaded data has the SHA-256 {found}, not {self._path.name}",
                reason="corrupt",
            )
        with self._mapped_errors():
            self._sync()
            self._temporary.replace(self._path)
            folder = os.open(self._path.parent, os.O_RDONLY)
            try:
                os.fsync(folder)
            finally:
                os.close(folder)

    def close(self) -> None:
        """Remove what was not published. The server's collection removes it if this fails."""
        with contextlib.suppress(OSError):
            self._temporary.unlink()
        with contextlib.suppress(OSError):
            self._file.close()

    def _sync(self) -> None:
        self._file.flush()
        os.fsync(self._file.fileno())
        self._unsynced = 0

    @contextlib.contextmanager
    def _mapped_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            told = f"the server can't write to {self._path.parent}: {error.strerror}"
            raise ArtifactError(told, reason="disk") from error

"""Operations on the artifacts that the servers store."""

import asyncio
import contextlib
import hashlib
import os
from collections.abc import AsyncIterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from zlayer_native._bridge.calls import Administers
from zlayer_native.errors import ArtifactError
lazy from zlayer_native.model.generated.admin import ArtifactVerb

#: Number of bytes that are buffered for one write.
_WRITE_BYTES = 1 << 20
#: Bytes between two syncs, so that a sync of the control log never waits behind more than this.
_SYNC_BYTES = 32 << 20


@dataclass(frozen=True)
class ArtifactOperations:
    """Stores and finds the artifact with the hash `sha256`. Every method raises `ArtifactError`."""

    core: Administers
    sha256: str

    async def offer(self, size: int) -> bool:
        """Return whether the cluster has the artifact; if not, check that it would be accepted."""
        try:
            await self._request("find")
        except ArtifactError as error:
            if error.reason != "missing":
                raise
            await self._request("admit", size)
            return False
        await self._request("replicate", size)
        return True

    async def store(self, size: int, chunks: AsyncIterable[bytes]) -> None:
        """Verify and store the bytes; return once a majority of the servers has them on disk."""
        reserved = await self._request("reserve", size)
        with contextlib.closing(_Upload(reserved, reserved.with_name(self.sha256))) as upload:
            buffer = bytearray()
            async for chunk in chunks:
                buffer += chunk
                if len(buffer) >= _WRITE_BYTES:
                    await asyncio.to_thread(upload.write, buffer)
                    buffer = bytearray()
            await asyncio.to_thread(upload.write, buffer)
            await asyncio.to_thread(upload.publish)
        await self._request("replicate", size)

    async def file(self) -> Path:
        """Return this server's copy, after fetching it from another server if necessary."""
        return await self._request("fetch")

    async def _request(self, verb: ArtifactVerb, size: int = 0) -> Path:
        response = await self.core.admin_request(
            {"artifact": {"sha256": self.sha256, "size": size, "verb": verb}}
        )
        return Path(response["path"])


class _Upload:
    """Writes an upload to `temporary`, verifies its hash, and renames it to `path`."""

    def __init__(self, temporary: Path, path: Path) -> None:
        self._path = path
        self._temporary = temporary
        self._digest = hashlib.sha256()
        self._unsynced = 0
        with self._mapped_errors():
            # Append, because truncating would release the reserved space.
            self._file = temporary.open("ab")

    def write(self, chunk: bytearray) -> None:
        self._digest.update(chunk)
        self._unsynced += len(chunk)
        with self._mapped_errors():
            self._file.write(chunk)
            if self._unsynced >= _SYNC_BYTES:
                self._sync()

    def publish(self) -> None:
        if (actual := self._digest.hexdigest()) != self._path.name:
            raise ArtifactError(
                f"the uploaded data has the SHA-256 {actual}, not {self._path.name}",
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
        """Remove an unpublished file. If that fails, the server's garbage collection does."""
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
            message = f"the server can't write to {self._path.parent}: {error.strerror}"
            raise ArtifactError(message, reason="disk") from error

"""Carries through an export and an import whether a volume's data may be named after its node.

The core keeps that in a bit of the copy's id. An archive has it in a global header, which `tar`
ignores.
"""

import tarfile
from collections.abc import AsyncIterator

#: Begins the export of a volume whose data is not named after a node.
SLOT_NAMED_HEADER = tarfile.TarInfo.create_pax_global_header({"comment": "zlayer slot-named"})


def is_slot_named(start: bytes) -> bool | None:
    """Read the first bytes of an archive; return None if it is not one of our exports."""
    if start.startswith(SLOT_NAMED_HEADER):
        return True
    # Exports are POSIX archives that begin with their root folder, and have no names of users.
    name, magic, user = start[:100].rstrip(b"\0"), start[257:265], start[265:297]
    is_first_entry = name in (b"./", b"././@PaxHeader")
    return False if is_first_entry and magic == tarfile.POSIX_MAGIC and not any(user) else None


async def peek(chunks: AsyncIterator[bytes]) -> tuple[bytes, AsyncIterator[bytes]]:
    """Return enough of an archive for `is_slot_named`, and all of its chunks."""
    start = b""
    while len(start) < len(SLOT_NAMED_HEADER) and (chunk := await anext(chunks, None)) is not None:
        start += chunk

    async def whole() -> AsyncIterator[bytes]:
        yield start
        async for chunk in chunks:
            yield chunk

    return start, whole()

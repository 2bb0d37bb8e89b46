"""Reading ahead changes no answer, and is bounded."""

import asyncio

from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.read_ahead import ReadAhead


async def test_a_log_is_read_once_and_its_end_anew() -> None:
    log, reads = [bytes([number]) * CHUNK_BYTES for number in range(6)], []

    async def read(asked):
        reads.append(at := asked["cursor"])
        return {"next": min(at + 1, len(log))}, b"".join(log[at : at + 1])

    async def data_at(cursor: int) -> bytes:
        _, data = await ahead.read({"cursor": cursor})
        for _ in range(20):
            await asyncio.sleep(0)
        return data

    ahead = ReadAhead(read, 3)
    assert (await data_at(0), reads) == (log[0], [0, 1, 2, 3])
    assert [await data_at(at) for at in range(1, 6)] == log[1:]
    assert reads == [*range(7)]
    log.append(b"late")
    assert [await data_at(at) for at in (6, 2, 0)] == [b"late", log[2], log[0]]
    ahead.close()

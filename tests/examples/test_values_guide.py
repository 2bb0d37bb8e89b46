"""The code of the guide to values and locks does what it says."""

from pathlib import Path

import pytest

import zlayer_native as zl
from tests.examples.cells import python_blocks, run_cell

GUIDE = Path(__file__).parents[2] / "docs/guides/values-and-locks.md"


@pytest.mark.cluster
@pytest.mark.timeout(300)
async def test_every_block_runs_with_the_grants_of_the_guide(zlayer_cluster) -> None:
    many, transaction, counter, decorator, fail_fast, mirror, watch = python_blocks(GUIDE)
    printed = []
    async with zlayer_cluster.async_client(grants=["kv:rw:app/", "lock:app/"]) as client:
        names = {"zl": zl, "client": client, "print": lambda *words: printed.append(words)}
        for block in (many, transaction, counter, counter, decorator, fail_fast, mirror):
            await run_cell(block, names)
        stored = {item.key: item.value async for item in client.values.items("app/")}
        await run_cell(watch, names)
    assert stored == {
        "app/conf/limit": b"200",
        "app/count": b"2",
        "app/report": b"done",
        "app/stock/berlin": b"7",
        "app/stock/paris": b"3",
    }
    assert printed[0] == (0, "of", 0)
    assert printed[1:] == [(100,), (200,), ("app/stock/berlin", None), ("app/stock/paris", None)]

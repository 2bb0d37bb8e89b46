from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.harness import end_guards
from tests.unit.replicas.isolation.node import Node
from zlayer_native.replicas import runner
from zlayer_native.replicas.isolation import bulkhead, operations
from zlayer_native.replicas.storage import volume_disk


@pytest.fixture
async def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Node]:
    """Its runner waits less than usual, so even a sound replica takes the ways of a slow one."""
    monkeypatch.setattr(runner, "_RETRY_SECS", 0.05)
    monkeypatch.setattr(runner, "_RECORD_SECS", 0)
    monkeypatch.setattr(operations, "_WAIT_SECS", 0.005)
    monkeypatch.setattr(bulkhead, "_SHOWN_AFTER_SECS", 0.02)
    monkeypatch.setattr(volume_disk, "_FRESH_SECS", 0.1)
    found = Node(tmp_path / "data")
    found.begin()
    try:
        await found.start_neighbour()
        yield found
        await found.end(stops_replicas=True)
    finally:
        end_guards(tmp_path)

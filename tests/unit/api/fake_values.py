"""Keys, values and locks of a core whose answers a test sets."""

import asyncio
import base64
import json
from collections.abc import Sequence
from typing import Any


class FakeValues:
    """The part of `zlayer_native._bridge.server.Server` that has values and locks."""

    def __init__(self) -> None:
        self.values: dict[str, dict[str, Any]] = {}
        self.news: asyncio.Queue[dict[str, Any]] = asyncio.Queue()
        self.claim = "held"

    async def propose(self, command: dict[str, Any]) -> dict[str, Any]:
        raise NotImplementedError

    def clients(self, after: int, limit: int) -> bytes:
        return json.dumps({"items": [], "revision": 1}).encode()

    def locks(self) -> bytes:
        return json.dumps({"items": [], "revision": 1}).encode()

    async def await_lock(self, name: str, fence: int, timeout: float) -> str:
        return self.claim

    async def get_value(self, key: str, *, stale: bool) -> dict[str, Any] | None:
        return self.values.get(key)

    async def list_values(self, prefix: str, after: str, *, stale: bool) -> list[dict[str, Any]]:
        return [value for key, value in sorted(self.values.items()) if key > after]

    async def put_value(self, key: str, value: bytes, if_revision: int | None) -> int:
        text = base64.b64encode(value).decode()
        await self.propose({"type": "put", "key": key, "value": text, "if_revision": if_revision})
        return 7

    async def delete_value(self, key: str, if_revision: int | None) -> int:
        await self.propose({"type": "delete", "key": key, "if_revision": if_revision})
        return 7

    async def transact(self, writes: Sequence[Any], conditions: Sequence[Any] = ()) -> int:
        await self.propose({"type": "transact", "writes": list(writes)})
        return 7

    async def next_values(
        self, watch: int, prefix: str, seen: int, mark: int = 0
    ) -> dict[str, Any]:
        return await self.news.get()

    def close_watch(self, watch: int) -> None:
        """Nothing is kept."""

"""The windows of rate limits, in values that expire.

The keys of a limit are below a hash of its name, which may be any text from a request:

    count        a fixed window: its hits
    window/N     a sliding window: the hits in period N
    total        a moving window: its hits so far, including those that have left it
    hit/TOTAL    one hit in a moving window, with the total before it

No write is fenced: a hit counts whatever has happened to the caller's locks.
"""

import contextlib
import hashlib
import math
import time

from zlayer_native.errors import RevisionMismatch
from zlayer_native.library.values.kv import KV
from zlayer_native.model.values import KeyValue

#: The hits of the previous period and its seconds left in the window; the same for this period.
type SlidingWindow = tuple[int, float, int, float]


class RateWindows:
    """The limits below a prefix. Each call takes the store that it is to run on."""

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix

    def _key(self, name: str, part: str) -> str:
        digest = hashlib.blake2b(name.encode(errors="surrogatepass"), digest_size=16)
        return f"{self._prefix}{digest.hexdigest()}/{part}"

    async def hit_fixed(self, values: KV, name: str, seconds: float, amount: int) -> int:
        """Count hits in the window that the first of them began; return its hits."""
        key = self._key(name, "count")
        return int(await values.increment(key, amount, ttl=seconds, if_held=False))

    async def fixed_count(self, values: KV, name: str) -> int:
        """Return the hits in a fixed window."""
        return _number(await values.get(self._key(name, "count")))

    async def fixed_end(self, values: KV, name: str) -> float:
        """Return when a fixed window ends, in Unix seconds; now, if there is none."""
        entry = await values.get(self._key(name, "count"))
        return (entry and entry.expires_at) or time.time()

    async def sliding(self, values: KV, name: str, seconds: float) -> SlidingWindow:
        """Return the state of a sliding window."""
        _, window = await self._read_sliding(values, name, seconds)
        return window

    async def _read_sliding(
        self, values: KV, name: str, seconds: float
    ) -> tuple[str, SlidingWindow]:
        period, elapsed = divmod(await values.now(), seconds)
        keys = [self._key(name, f"window/{number:.0f}") for number in (period - 1, period)]
        entries = await values.get_many(keys)
        previous, current = (_number(entries.get(key)) for key in keys)
        left = seconds - elapsed
        return keys[1], (previous, left if previous else 0, current, left + seconds)

    async def hit_sliding(
        self, values: KV, name: str, limit: int, seconds: float, amount: int
    ) -> bool:
        """Count hits in a sliding window, unless they would exceed the limit."""
        key, (previous, previous_left, current, _) = await self._read_sliding(values, name, seconds)
        room = limit - math.floor(previous * previous_left / seconds)
        if current + amount > room:
            return False
        if await values.increment(key, amount, ttl=2 * seconds, if_held=False) <= room:
            return True
        await values.increment(key, -amount, ttl=2 * seconds, if_held=False)  # Others were faster.
        return False

    async def moving(self, values: KV, name: str, seconds: float) -> tuple[float, int]:
        """Return the time of the oldest hit in a moving window, and the number of its hits."""
        total = await values.get(self._key(name, "total"))
        oldest_ends, count = await self._read_hits(values, name, total)
        return time.time() if oldest_ends is None else oldest_ends - seconds, count

    async def _read_hits(
        self, values: KV, name: str, total: KeyValue | None
    ) -> tuple[float | None, int]:
        prefix = self._key(name, "hit/")
        for oldest in await values._listing(prefix, limit=1, after="", stale=False, timeout=None):
            return oldest.expires_at, max(0, _number(total) - int(oldest.key.removeprefix(prefix)))
        return None, 0

    async def hit_moving(
        self, values: KV, name: str, limit: int, seconds: float, amount: int
    ) -> bool:
        """Count hits in a moving window, unless they would exceed the limit."""
        total_key = self._key(name, "total")
        while True:
            total = await values.get(total_key)
            _, count = await self._read_hits(values, name, total)
            if count + amount > limit:
                return False
            before = _number(total)
            with contextlib.suppress(RevisionMismatch):
                await values.transact(
                    {total_key: str(before + amount), self._key(name, f"hit/{before:020}"): ""},
                    ttl=seconds,
                    if_revisions={total_key: total.revision if total else 0},
                    if_held=False,
                )
                return True

    async def clear(self, values: KV, name: str) -> None:
        """Delete the hits of one limit."""
        await values.delete_prefix(self._key(name, ""), if_held=False)

    async def clear_all(self, values: KV) -> int:
        """Delete the hits of all limits, and return the number of their keys."""
        return await values.delete_prefix(self._prefix, if_held=False)


def _number(entry: KeyValue | None) -> int:
    return 0 if entry is None else int(entry.value)

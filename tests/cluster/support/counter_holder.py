"""A process that increments a counter under a lock, and sometimes suspends itself in between.

It prints a JSON line for each write and each pause, and ends when its standard input does.
"""

import contextlib
import json
import os
import random
import select
import signal
import sys
import time

import zlayer_native as zl
from zlayer_native import blocking

#: The counter is written under both keys in one transaction, and the padding lies between them.
FIRST, LAST = "a", "z"
#: More than fits into one page of a listing, or into one part of a watch.
_PADDING = {f"padding-{number}": bytes(50_000) for number in range(3)}
#: Shares of the writes that rewrite the padding, and that follow a pause.
_LARGE_SHARE, _PAUSED_SHARE = 0.2, 0.05
_FAILURES = (zl.LockLost, zl.LockTimeout, zl.NoLeader, zl.OutcomeUnknown, zl.Overloaded)


def count_of(value: bytes | str | None) -> int:
    """Returns the count of a value. Values are `COUNT-FENCE`, so that no two writes are equal."""
    text = value.decode() if isinstance(value, bytes) else value
    return int(text.partition("-")[0]) if text else 0


def _report(**event: object) -> None:
    print(json.dumps(event), flush=True)


def _increment(client: blocking.Client, prefix: str, chance: random.Random, is_fenced: bool):
    with client.lock(prefix, ttl=1, wait=5) as lock:
        found = client.values.get(prefix + FIRST)
        if found and chance.random() < _PAUSED_SHARE:
            _report(kind="pause", fence=lock.fence)
            os.kill(os.getpid(), signal.SIGSTOP)
        value = f"{count_of(found and found.value) + 1}-{lock.fence}"
        padding = _PADDING if not found or chance.random() < _LARGE_SHARE else {}
        writes = {
            prefix + key: content for key, content in {FIRST: value, **padding, LAST: value}.items()
        }
        write = {"value": value, "fence": lock.fence, "began": time.monotonic()}
        try:
            revision = client.values.transact(writes, if_held=None if is_fenced else False)
            _report(kind="written", **write, revision=revision, ended=time.monotonic())
        except zl.LockNotHeld:
            _report(kind="refused", **write)
        except zl.OutcomeUnknown:
            _report(kind="unknown", **write)


def main(options: dict, prefix: str, seed: str, is_fenced: bool) -> None:
    chance = random.Random(seed)
    with blocking.Client(**options) as client:
        while not select.select([sys.stdin], [], [], 0.02)[0]:
            with contextlib.suppress(*_FAILURES):
                _increment(client, prefix, chance, is_fenced)


if __name__ == "__main__":
    main(*json.loads(sys.argv[1]))

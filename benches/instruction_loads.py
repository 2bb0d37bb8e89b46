"""The loads whose instructions are counted: `python instruction_loads.py NAME ROUNDS`.

The last release runs this file too, so it uses only names that both have. None starts a server:
under valgrind, rustix crashes when it looks for the vDSO to read the clock.
"""

import array
import sys

from zlayer_native import AdaptiveTtlConfig, LeaseTable

#: Operations in a round of each load.
BATCH = 1000


def renew_many(rounds: int) -> None:
    table = LeaseTable(BATCH)
    handles = array.array("Q", table.grant_many(BATCH, now_ms=0, window_ms=30_000))
    for now_ms in range(1, rounds + 1):
        assert not table.renew_many(handles, now_ms=now_ms, window_ms=30_000)


def renew_one(rounds: int) -> None:
    table = LeaseTable(1)
    handle = table.grant(now_ms=0, window_ms=30_000)
    for now_ms in range(1, rounds * BATCH + 1):
        table.renew(handle, now_ms=now_ms, window_ms=30_000)


def grant_and_expire(rounds: int) -> None:
    table = LeaseTable(BATCH)
    for now_ms in range(0, rounds * 2000, 2000):
        table.grant_many(BATCH, now_ms=now_ms, window_ms=1000)
        assert len(table.expire(now_ms=now_ms + 2000, max=BATCH)) == BATCH


def compute_ttl(rounds: int) -> None:
    config = AdaptiveTtlConfig()
    for workers in range(rounds * BATCH):
        config.compute_ttl(workers)


if __name__ == "__main__":
    globals()[sys.argv[1]](int(sys.argv[2]))

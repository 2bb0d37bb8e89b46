"""Statistics of benchmarks: quantiles, and the duration of an fdatasync of this disk."""

import math
import os
import statistics
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

#: Bytes of one record: a command of 100 bytes with its framing.
_RECORD_BYTES = 200
#: Bytes of the preallocated file: the same size as a segment of the control log.
_PREPARED_BYTES = 8 * 1024 * 1024


def quantile(values: Sequence[float], share: float) -> float:
    """Return the nearest-rank quantile: the smallest value with `share` of all at or below it.

    Raises:
        ValueError: there are no values, or `share` is not within 0..1.
    """
    if not values or not 0 <= share <= 1:
        raise ValueError(f"can't compute quantile {share} of {len(values)} values")
    return sorted(values)[max(1, math.ceil(len(values) * share)) - 1]


def fdatasync_us(folder: Path, count: int = 1000) -> dict[str, float]:
    """Write and sync records in a preallocated file.

    Returns:
        Microseconds of one sync: `p50`, `p99`, `mean`.
    """
    with tempfile.TemporaryFile(dir=folder) as file:
        file.write(bytes(_PREPARED_BYTES))
        file.flush()
        os.fsync(file.fileno())
        record = os.urandom(_RECORD_BYTES)
        times = []
        for number in range(count):
            began = time.perf_counter_ns()
            os.pwrite(file.fileno(), record, number * _RECORD_BYTES % _PREPARED_BYTES)
            os.fdatasync(file.fileno())
            times.append((time.perf_counter_ns() - began) / 1000)
    return {
        "p50": round(quantile(times, 0.5), 1),
        "p99": round(quantile(times, 0.99), 1),
        "mean": round(statistics.mean(times), 1),
    }

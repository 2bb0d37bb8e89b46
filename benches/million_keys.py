"""Memory and times of a server with a million keys of 100 bytes, and while they expire together.

The targets: at most twice the memory of Redis; any call within 1.3 times its median with 1,000
keys; time and memory within 12 times those of a tenth of the keys; and no call delayed by 100 ms
while all keys expire. The server is that of a shared folder, and then one in mode `worker-tier`.
"""

import argparse
import contextlib
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from itertools import batched
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import psutil
import redis

from benches.peers.provenance import require_optimised_core
from benches.shared_folder import SERVER, running
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

VALUE = bytes(100)
SMALL_STORE = 1_000
#: Number of calls for each median.
CALLS = 300
#: Number of keys that are written with one call.
PART = 1_024


def key_of(number: int) -> str:
    """Return the key with this number."""
    return f"session/{number:08}"


def parts(numbers: range) -> Iterator[dict[str, bytes]]:
    """Yield the keys with these numbers and their values, in parts."""
    for part in batched(numbers, PART, strict=False):
        yield dict.fromkeys(map(key_of, part), VALUE)


def seconds_of(call: Callable[[], object]) -> float:
    """Return the time that a call takes."""
    before = time.perf_counter()
    call()
    return time.perf_counter() - before


def median_seconds(values: blocking.KV, count: int) -> dict[str, float]:
    """Return the median time of each call on random keys of the store."""

    def key() -> str:
        return key_of(random.randrange(count))

    calls: dict[str, Callable[[], object]] = {
        "get": lambda: values.get(key()),
        "get_many": lambda: values.get_many([key() for _ in range(100)]),
        "put": lambda: values.put(key(), VALUE),
        "increment": lambda: values.increment("counter"),
        "items": lambda: [*values.items("session/", limit=10, after=key())],
        "count": lambda: values.count(key()[:-2]),
    }
    return {
        name: statistics.median(seconds_of(call) for _ in range(CALLS))
        for name, call in calls.items()
    }


def slowest_call_during_expiry(values: blocking.KV, count: int, lead_secs: float) -> float:
    """Give all keys one deadline, and return the longest call from then until they are removed."""
    deadline = time.monotonic() + lead_secs
    for part in parts(range(count)):
        values.put_many(part, ttl=max(deadline - time.monotonic(), 0.001))
    time.sleep(max(deadline - time.monotonic() - 0.1, 0))
    slowest, revision, quiet_since = 0.0, values.increment("counter").revision, deadline
    # Each entry that removes keys takes a revision.
    while time.monotonic() < quiet_since + 1:
        before = time.perf_counter()
        previous, revision = revision, values.increment("counter").revision
        slowest = max(slowest, time.perf_counter() - before, seconds_of(lambda: values.get("a")))
        if revision > previous + 1:
            quiet_since = time.monotonic()
    if left := values.count("session/"):
        sys.exit(f"{left} keys have not expired")
    return slowest


def redis_bytes(count: int) -> int:
    """Return the resident memory of a Redis server with the same keys."""
    with tempfile.TemporaryDirectory() as folder:
        socket = f"{folder}/redis.sock"
        command = ["redis-server", "--port", "0", "--unixsocket", socket, "--save", ""]
        with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL) as server:
            try:
                client = redis.Redis(unix_socket_path=socket)
                for _ in range(100):
                    with contextlib.suppress(redis.ConnectionError):
                        if client.ping():
                            break
                    time.sleep(0.1)
                for part in parts(range(count)):
                    client.mset(part)
                return psutil.Process(server.pid).memory_info().rss
            finally:
                server.terminate()


def measure(server_pid: int, values: blocking.KV, count: int) -> dict[str, float]:
    """Return the figures of a store that grows to `count` keys."""
    server = psutil.Process(server_pid)

    def fill(numbers: range) -> tuple[float, int]:
        took = seconds_of(lambda: [values.put_many(part) for part in parts(numbers)])
        return took, server.memory_info().rss

    fill(range(SMALL_STORE))
    small = median_seconds(values, SMALL_STORE)
    tenth_secs, tenth_bytes = fill(range(count // 10))
    rest_secs, all_bytes = fill(range(count // 10, count))
    large = median_seconds(values, count)
    return {
        "the server's memory, MiB": all_bytes / 2**20,
        "the server's memory, over Redis's": all_bytes / redis_bytes(count),
        "memory, over that with a tenth of the keys": all_bytes / tenth_bytes,
        "time to fill, over that for a tenth of the keys": 1 + rest_secs / tenth_secs,
        **{f"{call}, over its time with 1,000 keys": large[call] / small[call] for call in small},
        "slowest call while all keys expire, ms": 1000
        * slowest_call_during_expiry(values, count, 2 * (tenth_secs + rest_secs) + 1),
    }


def main() -> None:
    """Print the figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=999_999, help="the counter is one more key")
    parser.add_argument("--unoptimised", action="store_true", help="accept a development build")
    arguments = parser.parse_args()
    if not arguments.unoptimised:
        require_optimised_core()
    with (
        tempfile.TemporaryDirectory() as folder,
        running(SERVER, Path(folder)) as server,
        blocking.Cluster.open(data_dir=Path(folder, "data")) as guest,
    ):
        of_folder = measure(server.pid, guest.values, arguments.keys)
    with TemporaryCluster() as cluster, cluster.client() as client:
        of_cluster = measure(cluster._daemons.named("server").pid, client.values, arguments.keys)
    print(f"{'':50} {'folder':>12} {'worker-tier':>12}")
    for name, figure in of_folder.items():
        print(f"{name:50} {figure:12.2f} {of_cluster[name]:12.2f}")


if __name__ == "__main__":
    main()

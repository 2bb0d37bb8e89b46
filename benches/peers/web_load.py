"""Runs `rate_limited_app.py` under uvicorn on loopback, and sends it requests."""

import asyncio
import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

from benches.peers.provenance import ROOT
from benches.peers.redis_callers import Store
from benches.peers.waiting import wait
from tests.ports import free_port

WORKERS = 4
#: Connections, each with one request at a time and a user of its own.
CONNECTIONS = 32


@contextlib.contextmanager
def serving(store: Store) -> Iterator[int]:
    """Run the application on a store, and yield its port once all workers have started."""
    port = free_port()
    command = [sys.executable, "-m", "uvicorn", "benches.peers.rate_limited_app:app"]
    command += ["--port", str(port), "--workers", str(WORKERS), "--log-level", "warning"]
    command += ["--timeout-worker-healthcheck", "60"]
    with tempfile.TemporaryDirectory() as started:
        environment = os.environ | {"BENCH_STORE": json.dumps(store), "BENCH_STARTED": started}
        with subprocess.Popen(command, cwd=ROOT, env=environment) as uvicorn:
            try:
                wait(lambda: len(os.listdir(started)) >= WORKERS, "uvicorn has not started", 120)  # noqa: PTH208
                yield port
            finally:
                uvicorn.terminate()


async def requests_per_second(port: int, seconds: float) -> float:
    """Send requests for that long, and return their rate. Any status but 200 is an error."""
    began = time.perf_counter()
    users = (_send_requests(port, user, began + seconds) for user in range(CONNECTIONS))
    return sum(await asyncio.gather(*users)) / (time.perf_counter() - began)


async def _send_requests(port: int, user: int, until: float) -> int:
    """Speak HTTP by hand: a client library would cost more than the application does."""
    request = f"GET /hello/user{user} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with contextlib.closing(writer):
        count = 0
        while not count or time.perf_counter() < until:
            writer.write(request)
            head = await reader.readuntil(b"\r\n\r\n")
            length = re.search(rb"content-length: (\d+)", head)
            if not head.startswith(b"HTTP/1.1 200") or length is None:
                raise RuntimeError(f"the application answered {head!r}")
            await reader.readexactly(int(length[1]))
            count += 1
        return count

"""Visits a web service that has a replica on each worker of a fleet."""

import contextlib
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import httpx

from tests.harness import NO_CAS
from tests.machines.fleet import Fleet

PORT = 8080


def answering(fleet: Fleet) -> int:
    count = 0
    with httpx.Client(timeout=30, verify=NO_CAS, trust_env=False) as client:
        for worker in fleet.workers:
            with contextlib.suppress(httpx.TransportError):
                count += client.get(f"http://{worker.address}:{PORT}/").is_success
    return count


@contextlib.contextmanager
def web_keeps_serving(fleet: Fleet) -> Iterator[None]:
    ended = threading.Event()

    def visit() -> None:
        while not ended.wait(1):
            assert answering(fleet) > 0, f"no replica answered at {time.ctime()}"

    with ThreadPoolExecutor(1) as pool:
        visitor = pool.submit(visit)
        try:
            yield
        finally:
            ended.set()
        visitor.result()

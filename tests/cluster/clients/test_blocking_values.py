"""Blocking reads and writes of values, which wait in the core and not on an event loop."""

import asyncio
import contextlib
import os
import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


@pytest.fixture(params=["Client", "Cluster"])
def values(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[blocking.KV]:
    if request.param == "Client":
        with request.getfixturevalue("cluster").client() as client:
            yield client.values
    else:
        with blocking.Cluster.open(zl.Config(data_dir=tmp_path)) as embedded:
            yield embedded.values


def test_calls_finish_while_the_event_loop_is_busy(values: blocking.KV):
    is_done = threading.Event()
    values._loop._loop.call_soon_threadsafe(is_done.wait, PATIENCE * 2)
    try:
        with ThreadPoolExecutor(1) as thread:

            def use() -> list[str]:
                revisions = values.put_many({"busy/a": "1", "busy/b": "2"})
                values.put("busy/a", "3", if_revision=revisions["busy/a"])
                values.delete("busy/b")
                return [item.key for item in values.items("busy/")]

            assert thread.submit(use).result(PATIENCE) == ["busy/a"]
    finally:
        is_done.set()


def test_threads_get_their_own_responses_and_errors(values: blocking.KV):
    def count(key: str) -> bytes:
        revision = 0
        for number in range(20):
            revision = values.put(key, f"{key} {number}", if_revision=revision)
            with pytest.raises(zl.RevisionMismatch) as refused:
                values.put(key, "never", if_revision=0)
            assert refused.value.revision == revision
        return values.get(key).value

    keys = [f"threads/{number}" for number in range(16)]
    with ThreadPoolExecutor(len(keys)) as threads:
        assert [*threads.map(count, keys)] == [f"{key} 19".encode() for key in keys]


def test_put_many_finishes_the_other_writes_before_it_raises(values: blocking.KV):
    with pytest.raises(zl.InvalidRequest, match="key"):
        values.put_many({"many/in\nvalid": "b", "many/valid": "c"})
    assert [item.key for item in values.items("many/")] == ["many/valid"]


def test_ctrl_c_interrupts_a_call(cluster: TemporaryCluster):
    timer = threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGINT))
    with cluster.client() as client:

        def interrupted_put() -> None:
            timer.start()
            client.values.put("interrupted", "1")

        client.values.get("connected")
        cluster.pause("server")
        try:
            with pytest.raises(KeyboardInterrupt):
                interrupted_put()
        finally:
            timer.join()
            cluster.resume("server")
        client.values.put("interrupted/later", "2")
        assert client.values.get("interrupted/later").value == b"2"


def test_closing_ends_a_call_of_another_thread(cluster: TemporaryCluster):
    with ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as afterwards:
        with cluster.client() as client:
            client.values.get("connected")
            cluster.pause("server")
            afterwards.callback(cluster.resume, "server")
            waiting = thread.submit(client.values.get, "unanswered")
            time.sleep(0.1)  # Usually the call is in flight by then; if not, it is refused.
        assert isinstance(waiting.exception(PATIENCE), zl.Closed)


async def test_polling_a_single_node_lets_other_tasks_run(tmp_path: Path):
    async with zl.Cluster.open(zl.Config(data_dir=tmp_path)) as embedded:
        writing = asyncio.create_task(embedded.values.put("polled", "1"))
        until = time.monotonic() + PATIENCE
        while await embedded.values.get("polled") is None:
            assert time.monotonic() < until
        await writing

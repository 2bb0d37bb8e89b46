"""Clients in programs of all kinds: notebooks, several event loops, and forks."""

import asyncio
import json
import os
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest

import zlayer_native as zl
from tests.boundary.scripts import run_script
from tests.harness import cluster
from zlayer_native import blocking

pytestmark = pytest.mark.cluster


@pytest.fixture(scope="module")
def options(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """The arguments of clients that share an identity."""
    folder = tmp_path_factory.mktemp("hosts")
    with cluster(folder) as running:
        allowed = ["--allow", "kv:rw:", "--allow", "lock:", "--allow", "elect:"]
        yield {
            "servers": [f"127.0.0.1:{running.worker_port}"],
            "token_file": str(running.token(args=["--role", "client", *allowed])),
            "data_dir": str(folder / "client"),
        }


async def _opened(options: dict[str, Any]) -> zl.Client:
    client = zl.Client(**options)
    await client.start()
    return client


def test_the_cells_of_a_notebook_share_a_client(options: dict[str, Any]) -> None:
    """Each cell is a task of its own on one loop, which runs while plain code does."""

    async def plain() -> zl.KeyValue | None:
        with blocking.Client(**options) as client:
            return client.values.get("cells/a")

    with asyncio.Runner() as notebook:
        client = notebook.run(_opened(options))
        lock = client.lock("cells", ttl=60)
        notebook.run(lock.acquire())
        revision = notebook.run(client.values.put("cells/a", str(lock.fence)))
        notebook.run(lock.release())
        found = notebook.run(plain())
        assert found is not None
        assert found.revision == revision
        notebook.run(client.close())


def test_a_client_reads_the_holder_without_joining_the_queue(options: dict[str, Any]) -> None:
    with blocking.Client(**options) as client:
        assert client.lock_holder("asked") is None
        with client.lock("asked", ttl=timedelta(minutes=1), wait=timedelta(0)) as lock:
            holder = client.lock_holder("asked")
            assert holder is not None
            assert (holder.fence, holder.waiters) == (lock.fence, 0)
            assert holder.owner.endswith(f":{os.getpid()}")
            assert client.election_leader("asked") is None
        for term in client.elect("asked"):
            leader = client.election_leader("asked")
            assert leader is not None
            assert leader.fence == term.fence
            assert client.lock_holder("asked") is None
            break


def test_a_call_from_another_event_loop_raises_a_clear_error(options: dict[str, Any]) -> None:
    """As when each call has an `asyncio.run` of its own: no answer would ever arrive."""
    client = asyncio.run(_opened(options))

    async def lock() -> None:
        async with client.lock("loops"):
            pytest.fail("it is held")

    async def watch() -> None:
        await anext(client.values.watch())

    async def elect() -> None:
        await anext(client.elect("loops"))

    async def get() -> None:
        await client.values.get("loops/a")

    for call in (get, lock, watch, elect):
        with pytest.raises(zl.ZLayerError, match="opened on another event loop"):
            asyncio.run(asyncio.wait_for(call(), 30))
    asyncio.run(client.close())


_FORK = """
    import asyncio, json, os, signal, sys
    import zlayer_native as zl
    from zlayer_native import blocking

    options = json.loads(sys.argv[1])

    def use_plainly(client):
        with client.lock("plain", wait=0):
            client.values.put("forked", "1")
        print("plain", client.lock("parents").locked())

    async def use(client):
        async with client.lock("async", wait=0):
            await client.values.put("forked", "2")
        print("async", await client.lock("parents").locked())
        await client.close()

    async def main():
        opened, plainly = zl.Client(**options), blocking.Client(**options)
        async with opened as client, client.lock("parents", ttl=60) as lock:
            with plainly as plain:
                child = os.fork()
                if not child:
                    signal.alarm(60)
                    use_plainly(plain)
                    asyncio.run(use(client))
                    plainly.__exit__(None, None, None)
                    asyncio.run(lock.release())
                    asyncio.run(opened.close())
                    with blocking.Client(**options) as own:
                        own.values.put("forked", "by the child")
                    sys.stdout.flush()
                    os._exit(0)
                _, status = await asyncio.to_thread(os.waitpid, child, 0)
                print("child", status)
                print(plain.values.get("forked").value.decode())
                try:
                    await client.lock("parents", wait=0).acquire()
                except zl.LockTimeout as held:
                    print("held on", held.fence == lock.fence)

    asyncio.run(main())
"""


def test_clients_reconnect_in_a_forked_child_and_keep_working_in_the_parent(
    options: dict[str, Any],
) -> None:
    ended = run_script(_FORK, json.dumps(options))
    assert ended.code == 0, ended.errors
    assert ended.output.splitlines() == [
        "plain True",
        "async True",
        "child 0",
        "by the child",
        "held on True",
    ], ended.errors


_EXIT = """
    import asyncio, json, os, sys, threading, warnings
    import zlayer_native as zl

    warnings.simplefilter("ignore", DeprecationWarning)  # Of a fork beside threads.
    client, name = zl.Client(**json.loads(sys.argv[1])), sys.argv[2]

    async def hold():
        await client.start()
        await client.lock(name, ttl=300).acquire()

    if name == "loop-runs":
        loop = asyncio.new_event_loop()
        threading.Thread(target=loop.run_forever, daemon=True).start()
        asyncio.run_coroutine_threadsafe(hold(), loop).result()
    else:
        asyncio.run(hold())
    if name == "child-ends" and os.fork():
        os._exit(os.waitstatus_to_exitcode(os.wait()[1]))
"""


def test_a_program_that_closes_nothing_releases_its_lock(options: dict[str, Any]) -> None:
    ended = run_script(_EXIT, json.dumps(options), "loop-ended")
    assert (ended.code, ended.errors) == (0, "")
    with blocking.Client(**options) as client, client.lock("loop-ended", wait=30) as lock:
        assert lock.fence > 0


@pytest.mark.parametrize("name", ["loop-runs", "child-ends"])
def test_an_exit_releases_no_lock_that_may_be_in_use(options: dict[str, Any], name: str) -> None:
    ended = run_script(_EXIT, json.dumps(options), name)
    assert (ended.code, ended.errors) == (0, "")
    with blocking.Client(**options) as client, pytest.raises(zl.LockTimeout):
        client.lock(name, wait=0).__enter__()

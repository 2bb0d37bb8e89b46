"""Handles have a useful repr, and reject misuse with a clear error."""

import asyncio
import copy
import pickle
import re
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NoReturn

import pytest

import zlayer_native as zl
from tests.clusters import configs
from tests.patience import PATIENCE
from zlayer_native import blocking


@pytest.fixture
def config(tmp_path: Path) -> zl.Config:
    (found,) = configs("single-node", tmp_path)
    return found


@pytest.fixture
def cluster(config: zl.Config) -> Iterator[blocking.Cluster]:
    with blocking.Cluster.open(config) as found:
        found.wait_ready(PATIENCE)
        yield found


async def test_every_call_on_a_closed_cluster_raises_closed(config: zl.Config) -> None:
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready(PATIENCE)
        assert cluster.is_leader()
    calls: list[Callable[[], Any]] = [
        cluster.is_leader,
        cluster.leader,
        cluster.nodes,
        lambda: cluster.nodes(stale=True),
        lambda: cluster.values.get("a", stale=True),
        lambda: cluster.values.put("a", "1"),
        cluster.lock("a").acquire,
        lambda: anext(cluster.elect("a")),
        lambda: anext(cluster.values.watch()),
        cluster.wait_ready,
        cluster.services.list,
    ]
    for call in calls:
        with pytest.raises(zl.Closed, match="closed the cluster or client before this call"):
            await asyncio.wait_for(_awaited(call()), PATIENCE)
    await cluster.close()


async def _awaited(found: Any) -> None:
    await found


def test_every_call_on_a_closed_blocking_cluster_raises_closed(config: zl.Config) -> None:
    with blocking.Cluster.open(config) as cluster:
        cluster.wait_ready(PATIENCE)
    calls: list[Callable[[], Any]] = [
        cluster.is_leader,
        cluster.leader,
        lambda: cluster.values.get("a", stale=True),
        cluster.lock("a").__enter__,
        lambda: next(cluster.elect("a")),
        lambda: next(cluster.values.watch()),
    ]
    for call in calls:
        with pytest.raises(zl.Closed):
            call()


async def test_a_cluster_can_be_opened_without_a_block(config: zl.Config) -> None:
    """As in a notebook. It is not closed because what `open` returned is thrown away."""
    cluster = await zl.Cluster.open(config)
    await cluster.wait_ready(PATIENCE)
    await cluster.values.put("a", "1")
    await cluster.close()
    with pytest.raises(zl.Closed):
        cluster.is_leader()


async def test_the_result_of_open_can_be_used_only_once(config: zl.Config) -> None:
    opening, plain = zl.Cluster.open(config), blocking.Cluster.open(config)
    async with opening:
        pass
    with pytest.raises(zl.ZLayerError, match="already been used: call `open` again"):
        await opening
    with plain:
        pass
    with pytest.raises(zl.ZLayerError, match="already been used: call `open` again"), plain:
        pytest.fail("it was opened twice")


def test_a_lock_that_is_held_refuses_a_second_use_and_stays_held(
    cluster: blocking.Cluster,
) -> None:
    lock = cluster.lock("a")
    with lock:
        with pytest.raises(zl.NestedLock, match="release it first"), lock:
            pytest.fail("it waits for itself")
        with pytest.raises(zl.LockTimeout), cluster.lock("a", wait=0):
            pytest.fail("two hold it")
    with cluster.lock("a", wait=0):
        pass


def test_an_interrupt_of_the_release_leaves_no_lock(
    cluster: blocking.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A signal's error can come before the request is on its way."""
    loop = cluster._loop
    run_in_caller = loop.run_in_caller

    def interrupted(work: Any) -> NoReturn:
        work.close()
        monkeypatch.setattr(loop, "run_in_caller", run_in_caller)
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt) as interrupt, cluster.lock("a", ttl=3600):
        monkeypatch.setattr(loop, "run_in_caller", interrupted)
    assert _frames(interrupt.value) <= 1
    with cluster.lock("a", wait=20):
        pass


def test_each_handle_has_a_descriptive_repr(cluster: blocking.Cluster) -> None:
    lock = cluster.lock("a")
    assert repr(lock) == "<Lock 'a' not held>"
    with lock:
        assert repr(lock) == f"<Lock 'a' held, fence {lock.fence}>"
    assert repr(cluster) == repr(cluster._cluster) == "<Cluster single-node 1 open>"
    assert repr(cluster.values) == "<KV open>"
    worker = zl.Worker(servers=["127.0.0.1:1"], token="secret", name="w1")
    assert repr(worker) == "<Worker 'w1' not started>"
    client = zl.Client(servers=["127.0.0.1:1"], token="secret")
    assert repr(client) == "<Client not started>"


def test_handles_cannot_be_copied_or_pickled(cluster: blocking.Cluster) -> None:
    for found in (cluster, cluster.values, cluster.services, cluster.lock("a"), cluster._cluster):
        name = type(found).__name__
        for send in (copy.copy, pickle.dumps):
            with pytest.raises(TypeError, match=f"a {name} can't be .* process: open a new one"):
                send(found)


async def test_a_traceback_ends_near_the_program_s_own_line(config: zl.Config) -> None:
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready(PATIENCE)
        with pytest.raises(zl.RevisionMismatch) as refused:
            await cluster.values.put("a", "1", if_revision=5)
        assert _frames(refused.value) <= 1
        with pytest.raises(zl.InvalidRequest) as refused:
            await anext(cluster.elect("not printable: \n"))
        assert _frames(refused.value) <= 1
        async with cluster.lock("a"):
            with pytest.raises(zl.LockTimeout) as held:
                await cluster.lock("a", wait=0).acquire()
        assert _frames(held.value) <= 1


def test_a_blocking_traceback_ends_near_the_callers_line(cluster: blocking.Cluster) -> None:
    with pytest.raises(zl.RevisionMismatch) as refused:
        cluster.values.put("a", "1", if_revision=5)
    assert _frames(refused.value) <= 1
    with cluster.lock("a"), pytest.raises(zl.LockTimeout) as held, cluster.lock("a", wait=0):
        pytest.fail("two hold it")
    assert _frames(held.value) <= 1


def test_a_program_s_own_class_keeps_its_lines_in_a_traceback() -> None:
    class Mine(zl.Worker):
        def check(self) -> None:
            self.wait_ready()  # The line to see.

    with pytest.raises(zl.ZLayerError, match="was not started") as error:
        Mine(servers=["127.0.0.1:1"], token="secret").check()
    assert "# The line to see" in "".join(traceback.format_exception(error.value))
    assert _frames(error.value) <= 1


def test_bad_arguments_are_named(cluster: blocking.Cluster) -> None:
    for ttl in ("x", -1, float("inf")):
        with pytest.raises(ValueError, match=f"ttl: expected seconds, .*; got {ttl!r}"):
            cluster.lock("a", ttl=ttl)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="a value must be text or bytes, not 5"):
        cluster.values.put("a", 5)  # type: ignore[arg-type]


def _frames(error: BaseException) -> int:
    """Frames of the package in what Python would print."""
    text = "".join(traceback.format_exception(error))
    return len(re.findall(r'File ".*zlayer_native', text))

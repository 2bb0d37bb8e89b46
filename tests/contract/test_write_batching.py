"""Writes that a program begins in one turn of its event loop cross the bridge together."""

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.clusters import configs
from zlayer_native._bridge.completions import Completions
from zlayer_native._bridge.write_queue import WriteQueue
from zlayer_native.model.values import ValueWrite


@pytest.fixture
def config(tmp_path: Path) -> zl.Config:
    (found,) = configs("single-node", tmp_path)
    return found


async def test_a_lone_write_crosses_at_once_and_those_of_one_turn_together() -> None:
    completions = Completions("server 1")
    crossings: list[int] = []

    def send(writes: list[tuple[int, ValueWrite]], _: int | None) -> Sequence[tuple[int, str]]:
        crossings.append(len(writes))
        answers = [(ticket, ticket, None) for ticket, _ in writes]
        asyncio.get_running_loop().call_soon(completions.resolve, answers)
        return []

    queue = WriteQueue(send, completions)
    for _ in range(2):
        await asyncio.gather(*(queue.write(("a", b"", None)) for _ in range(10)))
    assert crossings == [1, 9, 10]


async def test_a_write_at_a_core_that_has_stopped_names_the_server() -> None:
    completions = Completions("server 2")
    ticket, answer = completions.open()
    completions.resolve([(ticket, None, '{"code": "stopped", "message": "the log has stopped"}')])
    with pytest.raises(zl.CoreStopped, match="server 2: the log has stopped"):
        await answer


async def test_a_wrong_argument_fails_its_own_write_alone(config: zl.Config) -> None:
    wrong: list[dict[str, Any]] = [{"key": 5}, {"key": "\ud800"}]
    wrong += [{"if_revision": revision} for revision in (-1, 2**64, True, "1", 1.0)]
    async with zl.Cluster.open(config) as cluster:
        put = cluster.values.put
        first, *failed, last = await asyncio.gather(
            put("first", b""),
            *(put(**{"key": "wrong", "value": b"", **arguments}) for arguments in wrong),
            put("last", b""),
            return_exceptions=True,
        )
        assert (type(first), type(last)) == (int, int)
        assert [type(error) for error in failed] == [TypeError, zl.InvalidRequest] + [TypeError] * 5
        assert str(failed[0]) == "key: expected text; got 5"
        assert str(failed[2]).startswith("if_revision: expected a revision")
        assert [one.key async for one in cluster.values.items()] == ["first", "last"]


async def test_a_write_has_the_bytes_of_its_call_and_goes_on_when_cancelled(
    config: zl.Config,
) -> None:
    content = bytearray(range(256))
    async with zl.Cluster.open(config) as cluster:
        keys = ["a", "b", "c"]
        tasks = [asyncio.create_task(cluster.values.put(key, content)) for key in keys]  # type: ignore[arg-type]
        await asyncio.sleep(0)  # All have begun, and the last two are queued.
        content.clear()
        tasks[1].cancel()
        await asyncio.wait(tasks)
        found = {one.key: one.value async for one in cluster.values.items()}
        assert found == dict.fromkeys(keys, bytes(range(256)))


async def test_put_many_takes_more_than_the_core_lets_wait(config: zl.Config) -> None:
    async with zl.Cluster.open(config) as cluster:
        values = cluster.values
        assert await values.put_many({}) == {}
        revisions = await values.put_many({f"k{number}": b"" for number in range(4200)})
        assert len(set(revisions.values())) == 4200
        assert {stored.key: stored.revision async for stored in values.items()} == revisions
        with pytest.raises(TypeError, match="text or bytes"):
            await values.put_many({"never": b"", "wrong": 5})  # type: ignore[dict-item]
        assert await values.get("never") is None
        with pytest.raises(zl.InvalidRequest):
            await values.put_many({"": b"", "beside": b""})
        assert await values.get("beside", stale=True) is not None
    with pytest.raises(zl.Closed):
        await values.put_many({"late": b""})


async def test_revisions_go_on_after_a_restart(config: zl.Config) -> None:
    async with zl.Cluster.open(config) as cluster:
        await cluster.values.transact({"level": b""})  # It waits for the feature level.
        revisions = await asyncio.gather(*(cluster.values.put(f"k{n:02}", b"") for n in range(50)))
    assert len(set(revisions)) == 50
    async with zl.Cluster.open(config) as cluster:
        assert [one.revision async for one in cluster.values.items("k")] == revisions
        assert await cluster.values.put("next", b"") > max(revisions)

"""Fenced writes, snapshots, mirrors and the deletion of prefixes, through a client and a worker."""

import asyncio
import contextlib
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


def contents(values: blocking.KV, prefix: str) -> dict[str, bytes]:
    return {item.key: item.value for item in values.items(prefix)}


def every_write(values, prefix: str, lock) -> list:
    return [
        lambda: values.put(f"{prefix}a", "late", if_held=lock),
        lambda: values.put(f"{prefix}a", "late", bound=True, if_held=lock),
        lambda: values.delete(f"{prefix}a", if_held=lock),
        lambda: values.delete(f"{prefix}missing", if_held=lock),
        lambda: values.delete_prefix(prefix, if_held=lock),
        lambda: values.transact({f"{prefix}a": None}, if_held=lock),
        lambda: values.put(f"{prefix}a", "late", ttl=600, if_held=lock),
        lambda: values.expire(f"{prefix}a", None, if_held=lock),
        lambda: values.increment(f"{prefix}count", ttl=600, if_held=lock),
        lambda: values.delete(f"{prefix}count", if_held=lock),
    ]


def test_writes_under_a_lock_last_and_are_refused_once_it_has_ended(cluster: TemporaryCluster):
    with cluster.client() as client:
        values, lock = client.values, client.lock("fenced", ttl=600)
        with pytest.raises(zl.LockNotHeld):
            values.put("fenced/a", "early", if_held=lock)
        with contextlib.suppress(zl.LockLost), lock:
            for write in every_write(values, "fenced/", lock):
                write()
            values.put("fenced/a", "kept", if_held=lock)
            cluster.revoke_lock("fenced")
            for write in every_write(values, "fenced/", lock):
                with pytest.raises(zl.LockNotHeld, match="no longer held") as refused:
                    write()
                assert refused.value.fence == lock.fence
        with pytest.raises(zl.LockLost):
            values.put("fenced/a", "released", if_held=lock)
        assert contents(values, "fenced/") == {"fenced/a": b"kept"}


def test_a_workers_lock_object_is_accepted_too(cluster: TemporaryCluster, tmp_path: Path):
    with zl.Worker(**cluster.worker_options()) as worker:
        lock = worker.lock("worker")
        with lock:
            worker.values.put("worker/a", "1", if_held=lock)
        with pytest.raises(zl.LockNotHeld):
            worker.values.put("worker/a", "2", if_held=lock)
        assert contents(worker.values, "worker/") == {"worker/a": b"1"}


async def test_a_refused_write_ends_its_term_but_not_the_campaign(cluster: TemporaryCluster):
    fences = []
    async with cluster.async_client() as client:
        async for term in client.elect("terms", ttl=600):
            async with term:
                fences.append(term.fence)
                if len(fences) == 1:
                    await asyncio.to_thread(cluster.revoke_lock, "elect/terms")
                await client.values.put("terms/leader", str(term.fence), if_held=term)
                break
        assert (await client.values.get("terms/leader")).value == str(fences[1]).encode()


def test_wrong_arguments_and_missing_grants_change_nothing(cluster: TemporaryCluster):
    with cluster.client() as holder, cluster.client(grants=["kv:rw:wrong/a"]) as limited:
        values = holder.values
        values.put("wrong/a", "kept")
        for not_a_lock in (True, "name", 7):
            with pytest.raises(TypeError, match="if_held: expected a lock"):
                values.put("wrong/a", "changed", if_held=not_a_lock)
        with pytest.raises(zl.InvalidRequest, match="prefix"):
            values.delete_prefix("")
        for call in (values.delete_prefix, values.snapshot, values.mirror):
            with pytest.raises(TypeError, match="prefix: expected text"):
                call(b"wrong/")
        with holder.lock("wrong") as lock, pytest.raises(zl.NotGranted, match="lock:wrong"):
            limited.values.put("wrong/a", "changed", if_held=lock)
        for call in (limited.values.delete_prefix, limited.values.snapshot):
            with pytest.raises(zl.NotGranted):
                call("wrong/")
        with pytest.raises(zl.NotGranted), limited.values.mirror("wrong/"):
            pass
        assert contents(values, "wrong/") == {"wrong/a": b"kept"}


def test_a_lock_of_another_cluster_is_refused_even_with_the_right_fence(tmp_path: Path):
    def opened(name: str):
        config = {"data_dir": str(tmp_path / name), "cluster": {"mode": "single-node"}}
        return blocking.Cluster.open(config | {"services": {"enabled": False}})

    with opened("a") as first, opened("b") as second, first.lock("x") as other, second.lock("x"):
        for argument in ("if_held", "bound"):
            with pytest.raises(zl.InvalidRequest, match="acquire the lock in this cluster"):
                second.values.put("key", "value", **{argument: other})
        assert second.values.get("key") is None


def test_a_listing_of_several_parts_has_one_revision_and_a_watch_continues_it(
    cluster: TemporaryCluster,
):
    keys = [f"listed/{number:03}" for number in range(600)]
    with cluster.client() as client:
        values = client.values
        values.put_many(dict.fromkeys(keys, bytes(500)))
        snapshot, listing = values.snapshot("listed/"), values.items("listed/")
        first = next(listing)
        changed = {key: bytes(60_000) for key in (*keys[:2], keys[-1])}
        revision = values.transact(changed)
        assert [first, *listing] == snapshot.items
        assert [item.key for item in snapshot.items] == keys
        with contextlib.closing(
            values.watch_batches("listed/", after=snapshot.revision)
        ) as batches:
            batch = next(batch for batch in batches if batch.changes)
        assert {change.key: change.value for change in batch.changes} == changed
        assert (batch.revision, batch.is_listing) == (revision, False)
        assert values.snapshot("listed/", stale=True).items[-1].revision == revision


def test_deleting_a_large_prefix_resets_no_other_watch(cluster: TemporaryCluster):
    with cluster.client() as client:
        values = client.values
        for start in range(0, 10_240, 128):
            values.transact({f"large/{number}": "" for number in range(start, start + 128)})
        before = values.put("small/a", "1")
        assert values.delete_prefix("large/") == 10_240
        after = values.put("small/a", "2")
        with contextlib.closing(values.watch("small/", after=before)) as changes:
            assert next(changes) == zl.ValueChange("small/a", b"2", after)
        assert values.snapshot("large/").items == []


def test_a_mirror_reports_each_change_once_and_raises_once_closed(cluster: TemporaryCluster):
    with cluster.client() as client, ThreadPoolExecutor(1) as thread:
        client.values.put("conf/a", "1")
        with client.values.mirror("conf/") as conf:
            assert (dict(conf), conf.changed(timeout=0)) == ({"conf/a": b"1"}, False)
            before = conf.items()
            revision = client.values.transact({"conf/a": None, "conf/b": "2"})
            eventually(lambda: conf.revision == revision, within=PATIENCE, what="the change")
            assert [conf.changed(timeout=0), conf.changed(timeout=0)] == [True, False]
            assert (conf.copy(), dict(before)) == ({"conf/b": b"2"}, {"conf/a": b"1"})
            waiting = thread.submit(conf.changed)
        with pytest.raises(zl.Closed):
            waiting.result(PATIENCE)
        with pytest.raises(zl.Closed):
            conf.get("conf/b")
        assert not conf.is_connected


def test_a_mirror_keeps_its_values_through_an_outage_and_loads_after_it(cluster: TemporaryCluster):
    with cluster.client() as client, ThreadPoolExecutor(2) as threads:
        client.values.put("outage/a", "1")
        late, abandoned = client.values.mirror("outage/"), client.values.mirror("outage/")
        with client.values.mirror("outage/") as conf, contextlib.closing(late):
            cluster.pause("server")
            try:
                loading, stopped = (
                    threads.submit(late.__enter__),
                    threads.submit(abandoned.__enter__),
                )
                eventually(lambda: not conf.is_connected, within=PATIENCE, what="it notices")
                assert (conf["outage/a"], loading.done()) == (b"1", False)
                abandoned.close()
                assert isinstance(stopped.exception(PATIENCE), zl.Closed)
            finally:
                cluster.resume("server")
            assert loading.result(PATIENCE)["outage/a"] == b"1"
            eventually(lambda: conf.is_connected, within=PATIENCE, what="it reconnects")


def test_a_mirror_raises_once_its_grant_is_revoked(cluster: TemporaryCluster):
    with (
        cluster.client(grants=["kv:r:granted/"]) as client,
        client.values.mirror("granted/") as conf,
    ):
        cluster.zlayerd("node", "ungrant", str(client.node_id), "kv:r:granted/")
        cluster.zlayerd("kv", "put", "granted/a", "secret")
        with pytest.raises(zl.NotGranted):
            conf.changed(timeout=PATIENCE)
        with pytest.raises(zl.NotGranted):
            conf.get("granted/a")


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_cannot_read_a_mirror_that_nothing_updates(cluster: TemporaryCluster):
    with cluster.client() as client, client.values.mirror("forked/") as conf:
        if (child := os.fork()) == 0:
            try:
                conf.get("forked/a")
            except zl.ForkedProcess:
                os._exit(int(conf.is_connected))
            finally:
                os._exit(2)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        assert conf.get("forked/a") is None


def test_a_projects_token_reaches_only_its_own_prefixes(cluster: TemporaryCluster):
    with blocking.connect(
        cluster.env["ZLAYER_ADDR"], token_file=cluster.env["ZLAYER_TOKEN_FILE"]
    ) as admin:
        admin.projects.create("lab")
        admin.values.put_many({"lab/a": "1", "label": "kept"})
        token = admin.api_tokens.create("ada", scope="operate", project="lab")
        with blocking.connect(cluster.env["ZLAYER_ADDR"], token=token.secret) as member:
            for call in (member.values.snapshot, member.values.delete_prefix):
                for prefix in ("", "lab"):
                    with pytest.raises(zl.ApiError, match="must begin with lab/"):
                        call(prefix)
            assert member.values.delete_prefix("lab/") == 1
        assert contents(admin.values, "lab") == {"label": b"kept"}

"""Replicated objects on real servers: every way to open one, grants, locks, sizes and a restore."""

import asyncio
import contextlib
import itertools
import os
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import zlayer_native as zl
from tests import clusters
from tests.harness import Cluster, cluster
from tests.patience import PATIENCE
from tests.unit.library.replicated.classes import Journal, SoldOut, numbered
from zlayer_native import blocking
from zlayer_native.model.limits import VALUE_BYTES_MAX

pytestmark = pytest.mark.cluster


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("replicated")) as found:
        yield found


def settings(running: Cluster, folder: Path, grant: str, role: str = "client"):
    return {
        "servers": [f"127.0.0.1:{running.worker_port}"],
        "token_file": running.token(args=["--role", role, "--allow", grant]),
        "data_dir": folder,
    }


def test_threads_of_a_client_and_a_worker_share_an_object(running: Cluster, tmp_path: Path):
    async def append_in_a_coroutine():
        async with worker.replicated("shared", Journal) as journal:
            return await journal.append("async")

    with (
        blocking.Client(**settings(running, tmp_path / "a", "kv:rw:shared/")) as client,
        zl.Worker(**settings(running, tmp_path / "b", "kv:rw:shared/", "worker")) as worker,
        client.replicated("shared", Journal) as first,
        worker.replicated("shared", Journal) as second,
        ThreadPoolExecutor(8) as threads,
    ):
        positions = threads.map(lambda journal: journal.append("x"), [first, second] * 100)
        assert sorted(positions) == list(range(1, 201))
        assert asyncio.run(append_in_a_coroutine()) == 201
        first.wait_for(lambda: first.entries[-1] == "async", timeout=PATIENCE)
        assert first.changed(timeout=0.01) is False
        with pytest.raises(SoldOut):
            first.append_and_fail("last")
        second.sync()
        assert second.between_commands(lambda: list(second.entries)) == first.entries
        assert len(first.entries) == len(first.model_copy().entries) == 201
    with pytest.raises(zl.Closed):
        first.append("closed")


def test_a_blocking_call_inside_a_condition_is_refused(running: Cluster, tmp_path: Path):
    with (
        blocking.Client(**settings(running, tmp_path, "kv:rw:nested/")) as client,
        client.replicated("nested", Journal) as journal,
    ):
        for call in (lambda: journal.append("a"), journal.sync, lambda: client.values.get("a")):
            for run in (journal.between_commands, journal.wait_for):
                with pytest.raises(zl.ZLayerError, match="would wait for itself"):
                    run(call)
        assert journal.append("b") == 1
        journal.wait_for(lambda: journal.between_commands(lambda: journal.entries))
        assert journal.between_commands(journal.model_copy).entries == ["b"]


@pytest.mark.parametrize("error", [SystemExit, StopIteration])
def test_a_blocking_caller_gets_the_exception_of_its_command(running, tmp_path: Path, error):
    class Failing(Journal):
        @zl.command
        def fail(self):
            self.entries.append("undone")
            raise error("from the command")

    with (
        blocking.Client(**settings(running, tmp_path, "kv:rw:raising/")) as client,
        client.replicated(f"raising/{error.__name__}", Failing) as journal,
    ):
        with pytest.raises(error, match="from the command"):
            journal.fail()
        assert journal.append("a") == 1


async def test_a_mismatch_names_the_unknown_field_and_not_its_keys(running, tmp_path: Path):
    class Bank(zl.Replicated):
        balances: dict[str, int] = {}  # noqa: RUF012

        @zl.command
        def open(self, name):
            self.balances[name] = 0

    async with zl.Client(**settings(running, tmp_path, "kv:rw:mismatch/")) as client:
        async with client.replicated("mismatch", Bank) as bank:
            await bank.open("ada")
        with pytest.raises(zl.ClassMismatch, match="the field `balances` is unknown"):
            await client.replicated("mismatch", Journal).__aenter__()


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_cannot_read_a_copy_that_no_longer_follows(running, tmp_path: Path):
    with (
        blocking.Client(**settings(running, tmp_path, "kv:rw:forked/")) as client,
        client.replicated("forked", Journal) as journal,
    ):
        journal.append("a")
        if (child := os.fork()) == 0:
            try:
                len(journal.entries)
            except zl.ForkedProcess:
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0
        assert journal.entries == ["a"]


async def test_a_read_grant_follows_an_object_until_the_client_closes(running, tmp_path: Path):
    async with (
        zl.Client(**settings(running, tmp_path / "a", "kv:rw:granted/")) as writer,
        zl.Client(**settings(running, tmp_path / "b", "kv:r:granted/")) as reader,
        reader.replicated("granted", Journal) as followed,
        writer.replicated("granted", Journal) as journal,
    ):
        await asyncio.gather(followed.changed(PATIENCE), journal.append("a"))
        with pytest.raises(zl.NotGranted):
            await followed.append("b")
        with pytest.raises(zl.NotGranted):
            await reader.replicated("other", Journal).__aenter__()
        await followed.sync()
        assert followed.entries == ["a"]
        waiting = asyncio.create_task(followed.changed())
        await reader.close()
        with pytest.raises(zl.Closed):
            await waiting


def test_a_command_is_fenced_by_the_lock_of_its_caller(running: Cluster, tmp_path: Path):
    options = settings(running, tmp_path, "kv:rw:fenced/")
    options["token_file"] = running.token(
        args=["--role", "client", "--allow", "kv:rw:fenced/", "--allow", "lock:fenced"]
    )
    with (
        blocking.Client(**options) as client,
        client.replicated("fenced", Journal) as journal,
        client.replicated("fenced", Journal, if_held=False) as unfenced,
        ThreadPoolExecutor(1) as thread,
    ):
        with contextlib.suppress(zl.LockLost), client.lock("fenced") as lock:
            journal.append("held")
            running.client.delete("/api/v1/locks/fenced", params={"fence": lock.fence})
            with pytest.raises(zl.LockNotHeld):
                journal.append("lost")
            unfenced.append("opted out")
            thread.submit(journal.append, "outside the block").result()
        journal.append("after the block")
        assert journal.entries == ["held", "opted out", "outside the block", "after the block"]


async def test_a_large_state_can_shrink_in_a_store_that_others_have_filled(tmp_path: Path):
    entries = numbered(4000)
    async with clusters.running("single-node", tmp_path) as (server,):
        async with server.replicated("large", Journal) as journal:
            await journal.extend(entries)
            for size in (VALUE_BYTES_MAX, 1000, 0):
                with pytest.raises(zl.LimitReached):  # noqa: PT012
                    for number in itertools.count():
                        await server.values.put(f"filler/{size}/{number}", bytes(size))
            with pytest.raises(zl.LimitReached):
                await journal.extend(numbered(100))
            await journal.keep_every(2)
        async with server.replicated("large", Journal) as journal:
            assert journal.entries == entries[::2]


def test_an_open_copy_loads_the_state_of_a_restored_cluster(tmp_path: Path):
    with (
        cluster(tmp_path) as running,
        blocking.Client(**settings(running, tmp_path / "client", "kv:rw:")) as client,
        client.replicated("restored", Journal) as journal,
    ):
        journal.append("kept")
        running.cli("raft", "snapshot", "save", str(tmp_path / "backup"))
        for _ in range(5):
            journal.append("lost")
        running.server.kill()
        shutil.rmtree(running.data / "control")
        where = ("--data-dir", str(running.data), "--same-cluster", "--even-if-reachable")
        running.cli("raft", "snapshot", "restore", str(tmp_path / "backup"), *where)
        running.start_server()
        journal.sync()
        assert journal.entries == ["kept"]
        assert journal.append("new") == 2

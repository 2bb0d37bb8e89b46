"""Processes of one folder come and go, and the others go on."""

import asyncio
import concurrent.futures
import contextlib
import os
import threading
import time
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.long_runs.shared_folders import keywords_of_folders
from tests.patience import PATIENCE
from tests.ports import free_port
from zlayer_native import blocking
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.key_file import export_key_file

pytestmark = pytest.mark.cluster


@pytest.mark.timing  # A server that stops waits two seconds for the calls in flight.
def test_a_clean_exit_fails_no_call(data, program):
    server = program().open(data)
    is_over = threading.Event()
    with blocking.Cluster.open(data_dir=data, timeout=PATIENCE) as guest:

        def count(key):
            revision = rounds = 0
            while not is_over.is_set():
                rounds += 1  # The condition would catch a write that was made twice.
                revision = guest.values.put(key, str(rounds), if_revision=revision)
            return rounds

        def administer():
            while not is_over.is_set():
                guest.secrets.put("password", os.urandom(4).hex())

        guest.secrets.put("password", "1")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            counts = {key: pool.submit(count, key) for key in "abcd"}
            administering = pool.submit(administer)
            try:
                server.exit()
                guest.values.put("after", "1")
            finally:
                is_over.set()
        administering.result()
        for key, rounds in counts.items():
            assert int(guest.values.get(key).value) == rounds.result()


def test_guests_keep_their_locks_and_terms_when_the_server_is_killed(data, program):
    server = program().open(data)
    with blocking.Cluster.open(data_dir=data) as guest, guest.lock("held", ttl=60) as lock:
        for term in guest.elect("leader", ttl=60):
            server.kill()
            guest.wait_ready(PATIENCE)
            guest.values.put("a", "written under both")
            assert guest.election_leader("leader").fence == term.fence
            assert not lock.is_lost
            assert not term.is_lost
            break


def test_a_dead_process_s_lock_ends_with_its_ttl_however_often_the_server_restarts(data, program):
    holder = program().open(data)
    asked = time.monotonic()
    holder.run("cluster.lock('long', ttl=3600).acquire(); cluster.lock('short', ttl=4).acquire()")
    holder.kill()
    killed = time.monotonic()
    while True:
        began = time.monotonic()
        with blocking.Cluster.open(data_dir=data) as cluster:
            assert cluster.lock("long").locked()
            if not cluster.lock("short").locked():
                break
        assert began - killed < 4.5
        time.sleep(0.5)
    assert time.monotonic() - asked >= 4


def test_a_dead_process_s_lock_ends_while_no_process_runs(data, program):
    holder = program().open(data)
    holder.run("cluster.lock('a', ttl=2).acquire()")
    holder.kill()
    time.sleep(2.1)
    with blocking.Cluster.open(data_dir=data) as cluster:
        assert cluster.lock("a").acquire(blocking=False)


def test_replicas_run_until_the_last_process_leaves(data):
    config = {"data_dir": data, "services": {"project_accounts": False}}
    program = ["sh", "-c", "echo $$ > pid; exec sleep 600"]
    with blocking.Cluster.open(config) as first, blocking.Cluster.open(config) as guest:
        changed = guest.services.apply({"name": "web", "exec": program})
        guest.services.wait(changed, timeout=PATIENCE)
        pid = int(guest.exec("web", ["cat", "pid"]).stdout)
        first.close()
        assert guest.services.wait("web", timeout=PATIENCE).replicas
        assert Path(f"/proc/{pid}").exists()
    assert not Path(f"/proc/{pid}").exists()


@pytest.mark.parametrize(
    "rounds", [2, pytest.param(100, marks=[pytest.mark.slow, pytest.mark.timeout(3000)])]
)
def test_processes_that_open_a_new_folder_at_once_all_succeed(rounds, tmp_path, program):
    parent = program()
    parent.run(f"blocking.Cluster.open(data_dir='{tmp_path}/warm-up').close()")
    for number in range(rounds):
        codes, count = parent.run(f"""
            def count():
                with blocking.Cluster.open(data_dir="{tmp_path}/{number}", timeout=60) as cluster:
                    with cluster.lock("count", ttl=120):
                        entry = cluster.values.get("count")
                        cluster.values.put("count", str(int(entry.value) + 1 if entry else 1))
            start, started = os.pipe()
            children = []
            for _ in range(30):
                if (child := os.fork()) == 0:
                    try:
                        os.read(start, 1)
                        count()
                    except BaseException:
                        traceback.print_exc()
                        os._exit(1)
                    os._exit(0)
                children.append(child)
            os.write(started, bytes(30))
            codes = [os.waitpid(child, 0)[1] for child in children]
            with blocking.Cluster.open(data_dir="{tmp_path}/{number}") as cluster:
                result = codes, int(cluster.values.get("count").value)
        """)
        assert (codes, count) == ([0] * 30, 30)


async def test_three_peers_by_keywords_take_over_and_expire_a_dead_guest_s_lock(tmp_path, program):
    Authority.create(tmp_path / "ca")
    (keys := tmp_path / "cluster.keys").write_bytes(export_key_file(tmp_path / "ca"))
    peers = {number: f"127.0.0.{number}:{free_port()}" for number in (1, 2, 3)}

    def keywords(number):
        return {"keys_file": str(keys), "peers": peers, "node_id": number, "timeout": PATIENCE}

    async with contextlib.AsyncExitStack() as exits:

        async def open_peer(number):
            opening = zl.Cluster.open(data_dir=tmp_path / str(number), **keywords(number))
            return await exits.enter_async_context(opening)

        serving = {number: await open_peer(number) for number in peers}
        await serving[1].wait_ready(PATIENCE)
        await serving[1].values.put("a", "1")
        holder = await asyncio.to_thread(program().open, tmp_path / "1", **keywords(1))
        await asyncio.to_thread(holder.run, "cluster.lock('dead', ttl=12).acquire()")
        holder.kill()
        # No leader lasts for the lock's TTL.
        async with asyncio.timeout(PATIENCE):
            while await serving[1].lock_holder("dead"):
                await asyncio.sleep(2)
                leader = serving[1].leader().id
                guest = await open_peer(leader)
                await serving[leader].close()
                assert (await guest.values.get("a")).value == b"1"
                serving[leader] = guest


async def test_a_guest_can_write_as_soon_as_three_peers_have_formed(tmp_path):
    first, *others = (each | {"timeout": PATIENCE} for each in keywords_of_folders(tmp_path, 3))
    async with contextlib.AsyncExitStack() as exits:
        _, guest, *_ = [
            await exits.enter_async_context(zl.Cluster.open(**keywords))
            for keywords in (first, first, *others)
        ]
        await asyncio.gather(
            guest.values.put("a", "1"),
            guest.values.transact({"b": "2"}),
            guest.values.put_many({"c": "3", "d": "4"}),
        )
        assert b"".join([(await guest.values.get(key)).value for key in "abcd"]) == b"1234"

"""Clients and workers that use locks, elections, values and nodes of a real cluster."""

import asyncio
import contextlib
import json
import multiprocessing
import signal
import sys
import textwrap
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.boundary.scripts import run_script
from tests.harness import Cluster, Process, cluster, eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.system.files import private_files as files

pytestmark = pytest.mark.cluster

ALL = ("kv:rw:", "lock:", "elect:", "nodes:read", "events:read")


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("clients")) as found:
        yield found


Options = dict[str, object]


@pytest.fixture
def client(running: Cluster, tmp_path: Path) -> Callable[..., Options]:
    """Makes the arguments of a client with a token of its own."""
    made: list[Path] = []

    def options(*grants: str, role: str = "client") -> Options:
        allowed = [word for grant in grants or ALL for word in ("--allow", grant)]
        folder = tmp_path / f"client-{len(made)}"
        made.append(folder)
        token = running.token(args=["--role", role, *allowed])
        servers = [f"127.0.0.1:{running.worker_port}"]
        return {"servers": servers, "token_file": token, "data_dir": folder}

    return options


async def test_a_client_locks_reads_and_watches(client: Callable[..., Options]) -> None:
    async with zl.Client(**client()) as one, zl.Client(**client()) as other:
        revision = await one.values.put("demo/a", "1")
        changes = other.values.watch("demo/")
        first = await anext(changes)
        assert (first.key, first.value, first.revision) == ("demo/a", b"1", revision)
        with pytest.raises(zl.RevisionMismatch) as refused:
            await other.values.put("demo/a", "2", if_revision=revision + 1)
        assert refused.value.revision == revision
        await one.values.transact(
            {"demo/a": None, "demo/b": "2"}, if_revisions={"demo/a": revision}
        )
        assert [(await anext(changes)).value, (await anext(changes)).value] == [None, b"2"]
        assert await other.values.delete("demo/b") > revision
        assert await other.values.delete("demo/b") == 0
        async with one.lock("demo/lock", ttl=60) as lock:
            with pytest.raises(zl.LockTimeout) as held:
                async with other.lock("demo/lock", wait=0.1):
                    pytest.fail("two hold it")
            fence = lock.fence
            assert held.value.fence == fence
            waiting = asyncio.create_task(other.lock("demo/lock", ttl=60).__aenter__())
            await asyncio.sleep(0.2)
            assert not waiting.done()
        granted = await waiting
        assert granted.fence > fence
        await granted.release()


async def test_a_client_saves_the_server_list_that_it_receives(
    running: Cluster, client: Callable[..., Options]
) -> None:
    options = client()
    file = Path(str(options["data_dir"])) / "client" / "identity" / "servers.json"
    async with zl.Client(**options) as one:
        await one.values.get("a")
        await asyncio.to_thread(
            eventually, file.exists, within=PATIENCE, what="the list of servers"
        )
    assert json.loads(file.read_text()) == {"servers": [f"127.0.0.1:{running.worker_port}"]}


async def test_a_client_does_not_delete_a_certificate_that_another_process_is_renewing(
    client: Callable[..., Options], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zlayer_native.library.client._IDENTITY_POLL_SECS", 0.01)
    options = client()
    folder = Path(str(options["data_dir"])) / "client" / "identity"
    async with zl.Client(**options):
        files.write_private(folder / "next-cert.pem", files.read_public(folder / "cert.pem"))
        await asyncio.sleep(0.3)
        assert files.exists(folder / "next-cert.pem")


async def test_a_cancelled_waiter_does_not_block_the_lock(
    client: Callable[..., Options],
) -> None:
    async with zl.Client(**client()) as one, zl.Client(**client()) as other:

        def lock() -> zl.Lock:
            return other.lock("cancel", ttl=3600)  # One that is left behind does not expire.

        async with one.lock("cancel"):
            waiting = [asyncio.create_task(lock().acquire()) for _ in range(5)]
            await asyncio.sleep(0.2)
            for task in waiting:
                task.cancel()
            await asyncio.gather(*waiting, return_exceptions=True)
        # Cancelled at the moment of the grant, too.
        for delay in (0, 0.0005, 0.001, 0.002):
            wanted = lock()
            task = asyncio.create_task(wanted.acquire())
            await asyncio.sleep(delay)
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
                await wanted.release()  # It was acquired before it could be cancelled.
        async with one.lock("cancel", wait=PATIENCE):
            pass


async def test_a_forbidden_call_names_the_missing_grant(client: Callable[..., Options]) -> None:
    async with zl.Client(**client("kv:r:conf/")) as reader:
        assert await reader.values.get("conf/a") is None
        with pytest.raises(zl.NotGranted, match=r"kv:rw:conf/a"):
            await reader.values.put("conf/a", "1")
        with pytest.raises(zl.NotGranted, match=r"lock:a"):
            await reader.lock("a").acquire()
        with pytest.raises(zl.NotGranted, match=r"elect:a"):
            await anext(reader.elect("a"))
        with pytest.raises(zl.NotGranted, match=r"nodes:read"):
            await reader.nodes()


async def test_a_token_for_another_role_is_refused(client: Callable[..., Options]) -> None:
    with pytest.raises(zl.TokenInvalid, match="for a worker, not for a client"):
        await zl.Client(**client(role="worker")).start()
    with pytest.raises(zl.TokenInvalid, match="for a client, not for a worker"):
        await zl.Worker(**client()).start_async()


def test_the_blocking_client_works_from_several_threads(client: Callable[..., Options]) -> None:
    fences: list[int] = []
    with blocking.Client(**client()) as shared:

        def work() -> None:
            with shared.lock("threads", ttl=60) as lock:
                fences.append(lock.fence)

        threads = [threading.Thread(target=work) for _ in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(30)
        shared.values.put("threads/a", "1")
        with shared.lock("threads", ttl=60) as bound:
            shared.values.put("threads/b", "1", bound=bound)
            assert shared.values.get("threads/b") is not None
        assert [item.key for item in shared.values.items("threads/")] == ["threads/a"]
        term = next(shared.elect("threads"))
        assert not term.lost.is_set()
    assert len(fences) == 8
    assert fences == sorted(set(fences))


def test_a_worker_uses_locks_values_and_nodes_without_a_separate_client(
    running: Cluster, client: Callable[..., Options]
) -> None:
    with zl.Worker(**client(role="worker"), name="asker") as worker:
        assert worker.wait_ready(30)
        with worker.lock("demo/worker", ttl=10, wait=5) as lock:
            fence = lock.fence
        assert worker.node_id in {node.id for node in worker.nodes()}
        worker.values.put("workers/asker", "here", bound=True)

        async def in_a_coroutine() -> int:
            async with worker.lock("demo/worker", ttl=10, wait=5) as again:
                return again.fence

        assert asyncio.run(in_a_coroutine()) > fence
        with pytest.raises(zl.ZLayerError, match="is for coroutines"):
            worker.client()
        nodes, events = worker.watch_nodes()
        assert [node.name for node in nodes if node.id == worker.node_id] == ["asker"]
        running.cli("node", "label", "asker", "zone=a")
        changed = next(event for event in events if isinstance(event, zl.NodeChanged))
        assert changed.node.labels["zone"] == "a"
        assert running.nodes()["asker"]["grants"] == list(ALL)
    # It said goodbye: what was bound to its life is gone.
    with blocking.Client(**client()) as other:
        assert other.values.get("workers/asker") is None


#: Seconds: of the holder's lock, and of the lock that a client's bound values end with.
HOLDER_TTL, CLIENT_TTL = 8, 15
#: Seconds that a busy machine may add. With them, the holder's TTL is less than the 20 s that would
#: be left of a default one.
SLACK = 8

HOLDER = f"""
import sys, time
from zlayer_native import blocking
servers, token, folder = sys.argv[1:]
with blocking.Client(servers=[servers], token_file=token, data_dir=folder) as client:
    client.values.put("holders/a", "here", bound=True)
    with client.lock("holder", ttl={HOLDER_TTL}) as lock:
        print(lock.fence, flush=True)
        lock.lost.wait()
        print("lost", time.monotonic(), flush=True)
"""


@pytest.fixture
def holder(running: Cluster, client: Callable[..., Options], tmp_path: Path) -> Iterator[Process]:
    """A process that holds a lock, and a value that ends with it."""
    options = client()
    (server,) = options["servers"]  # type: ignore[misc]
    script = [sys.executable, "-c", textwrap.dedent(HOLDER)]
    args = [str(server), str(options["token_file"]), str(options["data_dir"])]
    process = Process(args, tmp_path / "holder.log", script)
    try:
        eventually(
            lambda: process.text().strip().isdigit(), within=PATIENCE, what="it holds the lock"
        )
        yield process
    finally:
        process.close()


@pytest.mark.timing
async def test_a_killed_holders_lock_passes_on_within_its_ttl(
    holder: Process, client: Callable[..., Options]
) -> None:
    fence = int(holder.text())
    async with zl.Client(**client()) as next_one:
        holder.kill()
        began = time.monotonic()
        async with next_one.lock("holder", ttl=30) as lock:
            assert lock.fence > fence
            assert time.monotonic() - began < HOLDER_TTL + SLACK
        while await next_one.values.get("holders/a") is not None:
            assert time.monotonic() - began < CLIENT_TTL + SLACK
            await asyncio.sleep(0.1)


@pytest.mark.timing
async def test_a_holder_that_was_paused_learns_that_it_lost_the_lock(
    holder: Process, client: Callable[..., Options]
) -> None:
    async with zl.Client(**client()) as next_one:
        holder.popen.send_signal(signal.SIGSTOP)
        async with next_one.lock("holder", ttl=30):
            holder.popen.send_signal(signal.SIGCONT)
            eventually(
                lambda: "lost" in holder.text(), within=PATIENCE, what="it learns of the loss"
            )


def _in_child(options: Options, answers: multiprocessing.Queue[object]) -> None:
    with blocking.Client(**options) as own, own.lock("forked", ttl=60) as lock:
        answers.put(lock.fence)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_processes_of_one_program_share_an_identity(
    client: Callable[..., Options], method: str
) -> None:
    """As pre-forking servers and pools of workers do: each makes its client after the fork."""
    options = client()
    context = multiprocessing.get_context(method)
    answers = context.Queue()
    children = [context.Process(target=_in_child, args=(options, answers)) for _ in range(6)]
    for child in children:
        child.start()
    fences = [answers.get(timeout=60) for _ in children]
    for child in children:
        child.join(30)
    assert len(set(fences)) == 6


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_client_reconnects_in_a_forked_child(
    client: Callable[..., Options],
) -> None:
    with blocking.Client(**client()) as parents:
        parents.values.put("fork", "1")
        context = multiprocessing.get_context("fork")
        answers = context.Queue()

        def use() -> None:
            answers.put(parents.values.get("fork").value)

        child = context.Process(target=use)
        child.start()
        assert answers.get(timeout=30) == b"1"
        child.join(30)
        assert parents.values.get("fork") is not None


FORGETFUL = """
    import json, sys
    import zlayer_native as zl
    from zlayer_native import blocking
    kind, name, options = sys.argv[1], sys.argv[2], json.loads(sys.argv[3])
    if kind == "client":
        used = blocking.Client(**options).start()
    else:
        used = zl.Worker(**options)
        used.start()
    lock = used.lock(name, ttl=3600)
    lock.__enter__()
    terms = used.elect(name, ttl=3600)
    next(terms)
    print("ending")
"""


@pytest.mark.parametrize("kind", ["client", "worker"])
def test_a_program_that_closes_nothing_exits_promptly_and_releases_its_locks(
    client: Callable[..., Options], kind: str
) -> None:
    options = {name: _plain(value) for name, value in client(role=kind).items()}
    ended = run_script(FORGETFUL, kind, f"forgetful/{kind}", json.dumps(options))
    assert (ended.code, ended.errors) == (0, "")
    assert ended.ended_within(5), ended
    with blocking.Client(**client()) as other:
        for name in (f"forgetful/{kind}", f"elect/forgetful/{kind}"):
            with other.lock(name, wait=0):
                pass


def _plain(value: object) -> object:
    return value if isinstance(value, list) else str(value)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_worker_created_before_a_fork_can_be_started_in_the_child(
    client: Callable[..., Options],
) -> None:
    worker = zl.Worker(**client(role="worker"), name="moved")
    with worker:
        worker.values.put("moved", "by the parent")
    context = multiprocessing.get_context("fork")
    answers = context.Queue()

    def use() -> None:
        with worker:
            answers.put(worker.values.get("moved"))

    child = context.Process(target=use)
    child.start()
    assert answers.get(timeout=30).value == b"by the parent"
    child.join(30)


def test_the_cli_lists_and_removes_clients_and_changes_their_grants(
    running: Cluster, client: Callable[..., Options]
) -> None:
    with blocking.Client(**client("kv:r:a/"), name="reporter") as reporter:
        listed = running.cli("client", "ls")
        assert "reporter" in listed
        assert "kv:r:a/" in listed
        assert "reporter" not in running.nodes()
        running.cli("node", "grant", "reporter", "kv:rw:a/", "lock:a")
        reporter.values.put("a/b", "1")
        running.cli("node", "ungrant", "reporter", "kv:rw:a/")
        with pytest.raises(zl.NotGranted):
            reporter.values.put("a/b", "2")
        assert running.cli_result("client", "remove", "reporter", "nobody").returncode == 4
        assert "reporter" in running.cli("client", "ls")
        with blocking.Client(**client("kv:r:a/"), name="second"):
            removed = running.cli("client", "remove", "reporter", "second")
        assert removed.count("removed") == 2
        with pytest.raises(zl.ZLayerError):
            reporter.values.get("a/b")


async def test_a_client_releases_its_lock_without_the_grant_and_its_watch_fails_on_removal(
    running: Cluster, client: Callable[..., Options]
) -> None:
    async with zl.Client(**client(), name="leaver") as leaver, zl.Client(**client()) as other:
        async with leaver.lock("ungranted", ttl=3600):
            await asyncio.to_thread(running.cli, "node", "ungrant", "leaver", "lock:")
        async with other.lock("ungranted", wait=0):
            pass
        await leaver.values.put("leaver/a", "1")
        changes = leaver.values.watch("leaver/")
        await anext(changes)
        await asyncio.to_thread(running.cli, "client", "remove", "leaver")
        with pytest.raises(zl.errors.WorkerRemoved, match="with a new token"):
            await anext(changes)


def test_the_cli_puts_gets_lists_and_deletes_values(running: Cluster) -> None:
    first = int(running.cli("kv", "put", "shell/a", "one"))
    assert running.cli("kv", "get", "shell/a") == "one"
    done = running.cli_result("kv", "put", "shell/a", "two", "--if-revision", "0")
    assert done.returncode == 1
    assert str(first) in done.stderr
    running.cli("kv", "put", "shell/%2F?x=#1", "odd")
    assert running.cli("kv", "get", "shell/%2F?x=#1") == "odd"
    assert running.cli("kv", "ls", "shell/", "-o", "name").split() == ["shell/%2F?x=#1", "shell/a"]
    assert int(running.cli("kv", "del", "shell/a")) == first
    assert running.cli_result("kv", "get", "shell/a").returncode == 4
    assert running.cli_result("kv", "del", "shell/a").returncode == 4


def test_kv_watch_prints_existing_values_and_then_changes(running: Cluster, tmp_path: Path) -> None:
    running.cli("kv", "put", "watched/a", "1")
    env = {"ZLAYER_ADDR": running.url, "ZLAYER_TOKEN_FILE": str(running.data / "admin.token")}
    with pytest.MonkeyPatch.context() as patched:
        for name, value in env.items():
            patched.setenv(name, value)
        watch = Process(["kv", "watch", "watched/"], tmp_path / "watch.log")
    try:
        eventually(lambda: "watched/a" in watch.text(), within=PATIENCE, what="what there is")
        running.cli("kv", "put", "watched/b", "2")
        running.cli("kv", "del", "watched/a")
        eventually(lambda: "deleted" in watch.text(), within=PATIENCE, what="what changes")
    finally:
        watch.close()
    told = [line.split(" ")[:2] for line in watch.text().splitlines()]
    assert told == [["put", "watched/a"], ["put", "watched/b"], ["deleted", "watched/a"]]


def test_a_command_runs_under_a_lock(running: Cluster) -> None:
    assert running.cli("lock", "shell", "--", "sh", "-c", "echo $ZLAYER_FENCE").strip().isdigit()
    assert running.cli_result("lock", "shell", "--", "sh", "-c", "exit 7").returncode == 7
    nested = [
        sys.executable,
        "-m",
        "zlayer_native.cli",
        "lock",
        "shell",
        "--wait",
        "1s",
        "--",
        "true",
    ]
    taken = running.cli_result("lock", "shell", "--", *nested)
    assert taken.returncode == 3
    assert "timed out waiting for lock" in taken.stderr
    assert running.cli_result("elect", "shell", "--", "true").returncode == 0
    assert running.cli_result("lock", "shell", "--", "/no/such/program").returncode == 2


def test_a_waiting_lock_command_leaves_the_queue_on_sigterm(
    running: Cluster, client: Callable[..., Options], tmp_path: Path
) -> None:
    def waiters() -> int:
        items = running.get("/api/v1/locks")["items"]
        return sum(len(item.get("waiters", ())) for item in items if item["name"] == "queue")

    env = {"ZLAYER_ADDR": running.url, "ZLAYER_TOKEN_FILE": str(running.data / "admin.token")}
    with blocking.Client(**client()) as holder, holder.lock("queue", ttl=60):
        with pytest.MonkeyPatch.context() as patched:
            for name, value in env.items():
                patched.setenv(name, value)
            command = Process(["lock", "queue", "--ttl", "10m", "--", "true"], tmp_path / "log")
        try:
            eventually(lambda: waiters() == 1, within=PATIENCE, what="it waits")
            assert command.terminate() == 128 + signal.SIGTERM
            eventually(lambda: waiters() == 0, within=PATIENCE, what="its place is free")
        finally:
            command.close()


def test_using_a_client_before_it_is_started_raises_an_error(tmp_path: Path) -> None:
    idle = zl.Client(servers=["127.0.0.1:1"], data_dir=tmp_path)
    with pytest.raises(zl.ZLayerError, match="not started"):
        idle.lock("a")


def test_a_command_is_stopped_when_its_lock_is_lost(running: Cluster) -> None:
    def take_away() -> None:
        def held() -> list[dict[str, object]]:
            items = running.get("/api/v1/locks")["items"]
            return [item for item in items if item["name"] == "stolen"]

        eventually(lambda: bool(held()), within=PATIENCE, what="it is held")
        fence = held()[0]["fence"]
        running.client.delete("/api/v1/locks/stolen", params={"fence": fence})  # type: ignore[dict-item]

    thief = threading.Thread(target=take_away)
    thief.start()
    done = running.cli_result("lock", "stolen", "--ttl", "15s", "--", "sleep", "50")
    thief.join()
    assert done.returncode == 3
    assert "is lost" in done.stderr


async def test_a_client_writes_as_large_a_transaction_as_a_server(
    client: Callable[..., Options],
) -> None:
    async with zl.Client(**client()) as one:
        await one.values.transact({f"large/{key}": bytes(65_536) for key in range(14)})
        for count in (16, 128):
            with pytest.raises(zl.InvalidRequest):
                await one.values.transact({f"more/{key}": bytes(65_536) for key in range(count)})
        assert await one.values.get("more/0") is None


async def test_put_many_writes_more_than_fits_in_one_transaction(
    client: Callable[..., Options],
) -> None:
    contents = {f"many/{key}": bytes(65_536 if key < 20 else 1) for key in range(200)}
    async with zl.Client(**client()) as writer:
        revisions = await writer.values.put_many(contents)
        found = {stored.key: stored.revision async for stored in writer.values.items("many/")}
    assert found == revisions
    assert found.keys() == contents.keys()

"""Blocking calls that write and read a socket in their own thread, and locks without a loop."""

import contextlib
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native._bridge.blocking_calls import BlockingCalls
from zlayer_native.node.temporary.waiting import polls
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

CALLS = 40
SERVE = """
import sys
from zlayer_native import blocking
with blocking.Cluster.open(data_dir=sys.argv[1]) as cluster:
    cluster.wait_ready()
    print(flush=True)
    sys.stdin.read()
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


@contextlib.contextmanager
def serving(folder: Path) -> Iterator[subprocess.Popen]:
    command = [sys.executable, "-c", SERVE, folder]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline()
        yield process


@pytest.fixture(scope="module")
def served_folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    with serving(folder := tmp_path_factory.mktemp("served")):
        yield folder


@pytest.fixture
def client(cluster: TemporaryCluster) -> Iterator[blocking.Client]:
    with cluster.client() as opened:
        yield directly_connected(opened)


@pytest.fixture(params=["Client", "guest"])
def caller(request: pytest.FixtureRequest) -> Iterator[blocking.Client | blocking.Cluster]:
    if request.param == "Client":
        yield request.getfixturevalue("client")
    else:
        with blocking.Cluster.open(data_dir=request.getfixturevalue("served_folder")) as guest:
            yield directly_connected(guest)


def core_wake_ups() -> int:
    """Returns how often the threads of this process's clients have gone to sleep."""
    count = 0
    for thread in Path("/proc/self/task").iterdir():
        with contextlib.suppress(OSError):
            status = dict(
                line.split(":\t", 1)
                for line in (thread / "status").read_text().splitlines()
                if ":\t" in line
            )
            count += int(status["voluntary_ctxt_switches"]) * (status["Name"] == "zlayer-client")
    return count


def wait_until_direct(call: Callable[[], object]) -> None:
    """Repeats a call until it rarely wakes the client's thread. Any slow call does wake it."""
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        before = core_wake_ups()
        for _ in range(CALLS):
            call()
        if core_wake_ups() - before < CALLS / 4:
            return
    pytest.fail("the calls keep waking the client's thread")


def directly_connected[C: (blocking.Client, blocking.Cluster)](caller: C) -> C:
    wait_until_direct(lambda: caller.values.get("absent"))
    return caller


def open_sockets() -> int:
    """Counts descriptors: the tables in `/proc/net` can skip a socket while others are closed."""
    return sum(descriptor.is_socket() for descriptor in Path("/proc/self/fd").iterdir())


@contextlib.contextmanager
def paused(cluster: TemporaryCluster) -> Iterator[None]:
    cluster.pause("server")
    try:
        yield
    finally:
        cluster.resume("server")


def main_thread_waits_in_core() -> bool:
    frame = sys._current_frames()[threading.main_thread().ident]
    return frame.f_code is BlockingCalls._wait.__code__


@contextlib.contextmanager
def interrupted_once(condition: Callable[[], object]) -> Iterator[None]:
    """Sends Ctrl-C once a condition holds, which only the block can bring about."""

    def interrupt() -> None:
        try:
            eventually(condition, within=PATIENCE, what="the call waits")
        finally:
            os.kill(os.getpid(), signal.SIGINT)

    with ThreadPoolExecutor(1) as thread:
        interrupting = thread.submit(interrupt)
        with pytest.raises(KeyboardInterrupt):
            yield
        interrupting.result()


@pytest.mark.timing  # A write that takes over 50 ms is left to the client's thread.
def test_frequent_calls_wake_no_other_thread(caller):
    values = caller.values
    wait_until_direct(lambda: values.put("direct/a", "1"))
    wait_until_direct(lambda: values.increment("direct/count"))
    wait_until_direct(lambda: values.get_many(["direct/a", "direct/count"]))


@pytest.mark.timing
def test_a_refusal_keeps_the_connection_usable(caller):
    revision = caller.values.put("refused", "1")

    def refused() -> None:
        with pytest.raises(zl.RevisionMismatch) as refusal:
            caller.values.put("refused", "2", if_revision=0)
        assert refusal.value.revision == revision

    wait_until_direct(refused)


@pytest.mark.parametrize("size", [0, 16_300, 16_384, 32_768, 70_000, 512 * 1024])
def test_values_of_any_size_arrive_whole(caller, size):
    values = {f"sized/{size}/{number}": os.urandom(size) for number in range(3)}
    for key, value in values.items():
        caller.values.put(key, value)
        assert caller.values.get(key).value == value
    assert {item.key: item.value for item in caller.values.items(f"sized/{size}/")} == values


def read_directly(values: blocking.KV, method: str, argument: object) -> object:
    """Returns the result of a first attempt that waits long enough for a busy machine."""
    first_attempt = getattr(
        values._calls._core._client.direct_reads(int(PATIENCE * 1e6), 0), method
    )
    for _ in polls(PATIENCE):
        if (result := first_attempt(argument, False)) is not NotImplemented:
            return result
        for _ in range(CALLS):  # Only frequent ordinary calls open a direct connection.
            values.get("absent")
    pytest.fail("no first attempt succeeds")


@pytest.mark.parametrize("size", [0, 100, 400_000])
def test_a_first_attempt_reads_what_the_ordinary_call_reads(caller, size):
    values = caller.values
    keys = [f"größe/{size}/{number}" for number in range(4)]
    for key, ttl in zip(keys, [None, 3600, None, 7200], strict=True):
        values.put(key, "older")
        values.put(key, os.urandom(size), ttl=ttl)
    asked = [*reversed(keys), "absent", keys[0]]

    expected = values.get_many(asked, timeout=PATIENCE)  # A timeout makes it an ordinary call.
    assert list(expected) == keys
    assert [entry.expires_at is None for entry in expected.values()] == [True, False] * 2
    assert list(read_directly(values, "get_many", asked).items()) == list(expected.items())
    for key in asked:
        assert read_directly(values, "get", key) == expected.get(key)


def test_keys_come_from_any_iterable(caller):
    caller.values.put("iterable", "1")
    for keys in (("iterable",), {"iterable"}, iter(["absent", "iterable"])):
        assert list(caller.values.get_many(keys)) == ["iterable"]
    assert caller.values.get_many([]) == {}


@pytest.mark.parametrize(
    "key",
    ["", "a\0", "\ud800", "é" * 600, "a" * 2000, b"a", 1, None],
    ids=lambda key: repr(key)[:9],
)
def test_an_odd_key_has_the_outcome_of_the_ordinary_call(caller, key):
    def outcome(read: Callable[..., object], argument: object, **options: float) -> object:
        try:
            return read(argument, **options)
        except (TypeError, zl.InvalidRequest) as error:
            return repr(error)

    for read, argument in ((caller.values.get, key), (caller.values.get_many, ["a", key])):
        assert outcome(read, argument) == outcome(read, argument, timeout=PATIENCE)


def test_a_read_outlasts_a_pause_of_the_server(cluster, client):
    revision = client.values.put("paused", "1")
    with ThreadPoolExecutor(1) as thread:
        with paused(cluster):
            reading = thread.submit(client.values.get, "paused")
            time.sleep(0.2)  # Longer than the first attempt waits.
        assert reading.result(PATIENCE).revision == revision
    assert client.values.get("absent") is None


def test_a_read_is_refused_on_the_loops_thread_and_after_closing(cluster):
    async def read() -> object:
        return values.get("absent")

    with cluster.client() as client:
        values = directly_connected(client).values
        with pytest.raises(zl.ZLayerError, match="would wait for itself"):
            client._loop.run(read())
    with pytest.raises(zl.Closed):
        values.get("absent")


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_and_its_parent_read_their_own_answers(caller):
    values = caller.values
    values.put_many({"forked/parent": "parent", "forked/child": "child"})

    def read_often(role: str) -> None:
        assert {values.get(f"forked/{role}").value for _ in range(5 * CALLS)} == {role.encode()}

    child = multiprocessing.get_context("fork").Process(target=read_often, args=["child"])
    child.start()
    try:
        read_often("parent")
        child.join(PATIENCE)
        assert child.exitcode == 0
    finally:
        child.kill()


def test_many_threads_share_a_few_sockets_and_count_exactly(caller):
    def count(_: int) -> list[int]:
        return [caller.values.increment("threads/count") for _ in range(20)]

    before = open_sockets()
    with ThreadPoolExecutor(24) as threads:
        counts = [number for numbers in threads.map(count, range(24)) for number in numbers]
    assert sorted(counts) == [*range(1, 481)]
    assert open_sockets() - before <= 3


def test_closing_closes_every_socket(cluster: TemporaryCluster):
    before = open_sockets()
    with cluster.client() as client:
        directly_connected(client)
    eventually(lambda: open_sockets() <= before, within=PATIENCE, what="the sockets are closed")


def test_an_interrupted_write_does_not_answer_the_next_call(cluster, client):
    with paused(cluster), interrupted_once(main_thread_waits_in_core):
        client.values.put("interrupted", "1")
    revision = client.values.put("interrupted/later", "2")
    assert client.values.get("interrupted/later").revision == revision


def test_a_write_that_times_out_has_an_unknown_outcome(cluster, client):
    with paused(cluster), pytest.raises(zl.OutcomeUnknown):
        client.values.put("late", "1", timeout=0.01)


def test_a_write_after_the_server_has_died_is_known_to_have_failed(cluster, client):
    cluster.kill("server")
    try:
        # The client's thread ends this read, and so has seen the end of the connection by then.
        with pytest.raises(zl.NoLeader):
            client.values.get("unsent", timeout=0.2)
        with pytest.raises(zl.NoLeader):
            client.values.put("unsent", "1", timeout=0.2)
    finally:
        cluster.restart("server")
    assert client.values.get("unsent", timeout=PATIENCE) is None


def test_closing_ends_a_call_quietly(cluster, capfd):
    with ThreadPoolExecutor(1) as thread, contextlib.ExitStack() as afterwards:
        with cluster.client() as client:
            directly_connected(client)
            afterwards.enter_context(paused(cluster))
            waiting = thread.submit(client.values.get, "unanswered")
            time.sleep(0.005)  # Usually the thread still waits for its own socket then.
        assert isinstance(waiting.exception(PATIENCE), zl.Closed)
    assert capfd.readouterr().err == ""


def test_no_write_fails_or_repeats_when_the_serving_process_exits(tmp_path: Path):
    with serving(tmp_path) as process, blocking.Cluster.open(data_dir=tmp_path) as guest:
        directly_connected(guest)
        process.stdin.close()
        count = 0
        while process.poll() is None or count < CALLS:
            count += 1
            assert guest.values.increment("count", timeout=PATIENCE) == count


def without_event_loop[T](caller: blocking.Client | blocking.Cluster, work: Callable[[], T]) -> T:
    is_done = threading.Event()
    caller._loop._loop.call_soon_threadsafe(is_done.wait, PATIENCE * 2)
    with ThreadPoolExecutor(1) as thread:
        try:
            return thread.submit(work).result(PATIENCE)
        finally:
            is_done.set()


def test_a_free_lock_needs_no_event_loop(caller):
    def lock_twice() -> list[int]:
        fences = []
        for _ in range(2):
            with caller.lock("free") as lock:
                fences.append(lock.fence)
        return fences

    first, second = without_event_loop(caller, lock_twice)
    assert first < second


def test_a_waiting_item_is_claimed_without_the_event_loop(caller):
    queue = caller.work_queue("waiting")

    def pass_on(value: bytes) -> bytes:
        queue.put(value)
        with queue.claim() as item:
            return item.value

    assert pass_on(b"first") == b"first"
    assert without_event_loop(caller, lambda: pass_on(b"second")) == b"second"
    assert queue.count() == 0


def test_an_interrupted_waiter_leaves_the_queue(client):
    with ThreadPoolExecutor(1) as thread:
        held = client.lock("contended")
        thread.submit(held.acquire).result(PATIENCE)
        with interrupted_once(lambda: client.lock_holder("contended").waiters):
            client.lock("contended").acquire()
        held.release()
    with client.lock("contended", wait=PATIENCE):
        assert client.lock_holder("contended").waiters == 0


def test_a_release_ends_another_threads_wait_for_the_end(client):
    with ThreadPoolExecutor(1) as thread:
        with client.lock("awaited") as lock:
            ended = thread.submit(lock.ended)
            time.sleep(0.1)  # Usually it waits by then; if not, it returns at once.
        assert ended.result(PATIENCE) is None


def test_a_loss_wakes_a_thread_that_waits_for_it(cluster, client):
    lock = client.lock("lost", ttl=2)
    lock.acquire()
    with paused(cluster):
        assert lock.lost.wait(PATIENCE)
    with pytest.raises(zl.LockLost):
        lock.release()

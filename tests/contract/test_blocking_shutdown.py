"""How an embedded cluster ends: by Ctrl-C while it opens, and in a forked child."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

HEAD = """
import asyncio, contextlib, gc, logging, os, resource, signal, sys, threading, time
import zlayer_native as zl
from zlayer_native import blocking
from zlayer_native.errors import ForkedProcess
config = zl.load_config(sys.argv[1])
def core_threads():
    # A thread that was joined is still listed until the kernel has finished its exit.
    PF_EXITING = 4
    for task in os.listdir("/proc/self/task"):
        with contextlib.suppress(OSError), open(f"/proc/self/task/{task}/stat") as stat:
            name, _, fields = stat.read().partition("(")[2].rpartition(")")
            if name.startswith("zlayer") and not int(fields.split()[6]) & PF_EXITING:
                yield name
"""


def run(body: str, folder: Path) -> str:
    """Runs a program in which `config` is that of a cluster of one; returns what it prints."""
    done = _run(body, folder, "-X", "dev")
    assert "never retrieved" not in done.stderr, done.stderr
    return done.stdout


def run_quietly(body: str, folder: Path) -> str:
    """As `run`, without Python's development mode; returns what is on standard error."""
    # Python advises against any fork of a process with threads.
    return _run(body, folder, "-W", "ignore:This process:DeprecationWarning").stderr


def _run(body: str, folder: Path, *options: str) -> subprocess.CompletedProcess[str]:
    path = folder / "config.json"
    path.write_text(json.dumps({"name": "n1", "data_dir": str(folder / "data")}))
    done = subprocess.run(
        [sys.executable, *options, "-c", HEAD + body, str(path)],
        capture_output=True,
        check=False,
        text=True,
        timeout=100,
    )
    assert done.returncode == 0, done.stderr
    return done


def test_a_forked_child_uses_the_cluster_and_ends(tmp_path: Path) -> None:
    body = """
with blocking.Cluster.open(config) as cluster:
    cluster.wait_ready(30)
    with cluster.lock("a") as lock:
        pid = os.fork()
        if pid == 0:
            signal.alarm(20)
            assert cluster.values.get("a") is None and cluster.is_leader()
            assert cluster.lock("b").acquire() and cluster.lock("a").locked()
            sys.exit(0)  # Leaves the blocks.
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        assert code == 0, code
    cluster.values.put("k", "the parent's goes on")
"""
    run(body, tmp_path)


@pytest.mark.parametrize("seconds", [0.001, 0.02, 0.1, 0.3])
def test_ctrl_c_while_it_opens_leaves_nothing(tmp_path: Path, seconds: float) -> None:
    # Loaded first: an interrupt in the middle of pydantic's work comes out as an error of its own.
    body = f"""
import zlayer_native.blocking.cluster, zlayer_native.node.cluster.modes.open
import zlayer_native.node.cluster.modes.peer_node
def interrupt(*_):
    raise KeyboardInterrupt
signal.signal(signal.SIGALRM, interrupt)
try:
    signal.setitimer(signal.ITIMER_REAL, {seconds})
    with blocking.Cluster.open(config) as cluster:
        time.sleep(60)
except KeyboardInterrupt:
    pass
signal.setitimer(signal.ITIMER_REAL, 0)
assert (names := [thread.name for thread in threading.enumerate()]) == ["MainThread"], names
assert not (names := list(core_threads())), names
with blocking.Cluster.open(config) as cluster:  # Nothing holds its folder.
    cluster.wait_ready(30)
"""
    run(body, tmp_path)


def test_a_close_that_is_cancelled_at_every_step_leaves_nothing(tmp_path: Path) -> None:
    """A loop that ends cancels all tasks at once, and then each owner cancels its tasks again."""
    body = """
gc.disable()  # The collector would end what was left behind.
async def hold():
    async with zl.Cluster.open(config):
        await asyncio.Event().wait()
async def main():
    holding = asyncio.create_task(hold())
    while "zlayer-session" not in core_threads():
        await asyncio.sleep(0.01)
    while others := asyncio.all_tasks() - {asyncio.current_task()}:
        for task in others:
            task.cancel()
        await asyncio.sleep(0)
asyncio.run(main())
assert not (names := list(core_threads())), names
with blocking.Cluster.open(config) as cluster:
    cluster.wait_ready(30)
"""
    run(body, tmp_path)


@pytest.mark.parametrize("is_cancelled_again", [False, True])
def test_a_close_during_the_checks_of_the_machine_leaves_no_thread(tmp_path, is_cancelled_again):
    body = f"""
from zlayer_native.node.cluster import self_session
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
is_checking = asyncio.Event()
async def find_offer(*_):
    await Bulkhead("").call("checking", os.getpid)
    is_checking.set()
    await asyncio.Event().wait()
self_session.find_offer = find_offer
async def hold():
    async with zl.Cluster.open(config):
        await asyncio.Event().wait()
async def main():
    holding = asyncio.create_task(hold())
    await is_checking.wait()
    holding.cancel()
    while {is_cancelled_again} and (others := asyncio.all_tasks() - {{asyncio.current_task()}}):
        for task in others:
            task.cancel()
        await asyncio.sleep(0)
    await asyncio.wait([holding])
asyncio.run(main())
assert "zlayer-files" not in [thread.name for thread in threading.enumerate()]
"""
    run(body, tmp_path)


def test_the_process_stays_as_it_was(tmp_path: Path) -> None:
    body = """
def state():
    limits = [resource.getrlimit(kind) for kind in (resource.RLIMIT_CORE, resource.RLIMIT_NOFILE)]
    signals = [signal.getsignal(number) for number in signal.valid_signals()]
    import ctypes
    return limits, signals, ctypes.CDLL(None).prctl(3, 0, 0, 0, 0), logging.getLogger().handlers[:]
before = state()
with blocking.Cluster.open(config) as cluster:
    cluster.wait_ready(30)
    assert state() == before, (before, state())
"""
    run(body, tmp_path)


def test_a_lock_that_was_granted_to_a_cancelled_task_is_free_again(tmp_path: Path) -> None:
    """The task is cancelled after the core's grant, before the task runs again."""
    body = """
async def main():
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready(30)
        completions = cluster.core._completions
        resolve = completions.resolve
        def then_cancel(found):
            resolve(found)
            if waiting.done() or not any(b'"fence"' in (each[1] or b"") for each in found):
                return
            waiting.cancel()
        completions.resolve = then_cancel
        waiting = asyncio.create_task(cluster.lock("a", ttl=60).acquire())
        try:
            await waiting
        except asyncio.CancelledError:
            pass
        else:
            raise AssertionError("it was not cancelled")
        completions.resolve = resolve
        async with cluster.lock("a", wait=20):
            pass
asyncio.run(main())
"""
    run(body, tmp_path)


def test_a_program_that_forgets_to_close_ends_quietly(tmp_path: Path) -> None:
    """Threads stand still by then, and what waits for one would never return."""
    body = """
opening = blocking.Cluster.open(config)
cluster = opening.__enter__()
cluster.wait_ready(30)
lock = cluster.lock("a")
lock.__enter__()
terms, changes = cluster.elect("a"), cluster.values.watch()
next(terms)
cluster.values.put("a", "1")
next(changes)
threading.Thread(target=lambda: list(cluster.values.watch("b")), daemon=True).start()
print("ending", file=sys.stderr)
"""
    assert run_quietly(body, tmp_path) == "ending\n"


def test_a_child_that_leaves_the_blocks_ends_quietly(tmp_path: Path) -> None:
    body = """
with blocking.Cluster.open(config) as cluster:
    cluster.wait_ready(30)
    with cluster.lock("a") as lock:
        pid = os.fork()
        if pid == 0:
            for look in (lambda: lock.fence, lambda: lock.lost, lambda: lock.held):
                try:
                    look()
                except ForkedProcess as error:
                    assert "pass its `fence`" in str(error) or "stay with the parent" in str(error)
                else:
                    os._exit(1)
            for found in (lock, cluster, cluster.values):
                assert f"of process {os.getppid()}" in repr(found), found
            sys.exit(3)
        assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 3
        assert not lock.lost.is_set()
"""
    assert run_quietly(body, tmp_path) == ""


def test_background_tasks_end_quietly_with_the_cluster(tmp_path: Path) -> None:
    """As those of a program that leaves by Ctrl-C or `sys.exit`: nobody looks at them any more."""
    body = """
async def follow(items):
    async for _ in items:
        print("begun")
async def main():
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready(30)
        await cluster.values.put("a", "1")
        async with cluster.lock("elect/b"):
            iterators = (cluster.values.watch(), cluster.values.watch("b"), cluster.elect("b"))
            tasks = [asyncio.create_task(follow(items)) for items in iterators]
            await asyncio.sleep(0.2)
            sys.exit(5)
try:
    asyncio.run(main())
except SystemExit as end:
    assert end.code == 5
gc.collect()
"""
    assert run_quietly(body, tmp_path) == ""


def test_iterators_that_are_left_half_read_end_quietly_with_the_loop(tmp_path: Path) -> None:
    body = """
async def main():
    global terms, changes, events
    cluster = await zl.Cluster.open(config)
    await cluster.wait_ready(30)
    await cluster.values.put("a", "1")
    terms, changes = cluster.elect("a"), cluster.values.watch()
    await anext(terms)
    await anext(changes)
    _, events = await cluster.watch_nodes()
asyncio.run(main())
"""
    assert run_quietly(body, tmp_path) == ""


def test_closing_with_a_campaign_is_quiet(tmp_path: Path) -> None:
    body = """
async def main():
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready(30)
        terms = cluster.elect("reports")
        term = await anext(terms)
        others = cluster.elect("reports")
        waiting = asyncio.create_task(anext(others))
        await asyncio.sleep(0)
    waiting.cancel()
    await asyncio.wait({waiting})
    await terms.aclose()
    del term, terms, waiting, others
    gc.collect()
asyncio.run(main())
"""
    run(body, tmp_path)

"""`Worker` against a real server: enrolment, renewal, shutdown, and unusual host processes."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.boundary.live_server import LiveServer, live_server
from tests.boundary.scripts import run_script
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native._bridge.session import Session
from zlayer_native.errors import EnrollmentError, IdentityError, WorkerRemoved, ZLayerError
from zlayer_native.identity.store import IdentityStore
from zlayer_native.node.worker.state import Phase

READY_SECS = 60
#: Frequent heartbeats, and a lease that outlasts a stall of the machine.
TTL = {"min_ttl_secs": 2, "grace_secs": 60}


@pytest.fixture
def server(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LiveServer]:
    with live_server(tmp_path / "server", **TTL | getattr(request, "param", {})) as running:
        yield running


@pytest.fixture
def options(server: LiveServer, tmp_path: Path) -> dict[str, Any]:
    """What a worker `w1` is made with; the token is in a file."""
    token = tmp_path / "token"
    token.write_text(server.token(labels_allowed=["zone"]) + "\n")
    return {
        "servers": [server.address],
        "token_file": token,
        "data_dir": tmp_path / "w1",
        "name": "w1",
        "labels": {"zone": "a"},
    }


# --- the ordinary life ------------------------------------------------------------------------


def test_a_worker_enrols_stays_connected_and_leaves(server: LiveServer, options: dict[str, Any]):
    with zl.Worker(**options) as worker:
        assert worker.wait_ready(READY_SECS)
        node = server.wait_state("w1", "Ready")
        assert (worker.node_id, worker.labels) == (node["id"], {"zone": "a"})
        assert node["labels"] == {"zone": "a"}
        assert node["profile"]["os"] == "linux"
        assert node["profile"]["cpu_cores"] > 0
        state = worker.state()
        assert (state.phase, state.server) == (Phase.CONNECTED, server.address)
        assert state.ttl_ms == 2000
        assert state.certificate_not_after is not None
    assert server.nodes()["w1"]["state"] == "Left"
    assert server.kinds("w1") == ["enrolled", "joined", "left"]
    assert worker.state().phase is Phase.STOPPED


def test_the_first_report_has_the_resource_usage(
    server: LiveServer, options: dict[str, Any], monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("zlayer_native.node.worker.resources._FIRST_SECS", PATIENCE)
    wrap, first = Session.__init__, {}

    def wrap_late(*arguments):  # As if the session's thread had connected before Python went on.
        first.update(server.wait_state("w1", "Ready"))
        wrap(*arguments)

    monkeypatch.setattr(Session, "__init__", wrap_late)
    with zl.Worker(**options) as worker:
        worker.wait_ready(READY_SECS)
    assert first["resources"]["memory_bytes"] > 0
    assert first["resources"]["disk_bytes"] > 0


def test_a_restart_keeps_the_id_and_needs_no_token(server: LiveServer, options: dict[str, Any]):
    with zl.Worker(**options) as worker:
        worker.wait_ready(READY_SECS)
        node_id = worker.node_id
    options["token_file"].unlink()
    with zl.Worker(**options) as worker:
        assert worker.wait_ready(READY_SECS)
        assert worker.node_id == node_id
        assert worker.labels == {"zone": "a"}
    assert server.token_uses() == 1
    assert server.kinds("w1") == ["enrolled", "joined", "left", "joined", "left"]


def test_one_object_can_be_started_again(server: LiveServer, options: dict[str, Any]):
    worker = zl.Worker(**options)
    for _ in range(2):
        worker.start()
        with pytest.raises(ZLayerError, match="already running"):
            worker.start()
        assert worker.wait_ready(READY_SECS)
        worker.stop()
        worker.stop()
    assert server.kinds("w1") == ["enrolled", "joined", "left", "joined", "left"]


def test_a_used_up_token_is_refused_with_a_reason(
    server: LiveServer, options: dict[str, Any], tmp_path: Path
):
    with zl.Worker(**options):
        other = {**options, "data_dir": tmp_path / "w2", "name": "w2"}
        with pytest.raises(EnrollmentError, match="no uses left") as refused, zl.Worker(**other):
            pytest.fail("the block must not be enrolled")
        assert not refused.value.retryable
    assert "w2" not in server.nodes()


def test_a_start_without_a_server_ends_in_time(options: dict[str, Any]):
    worker = zl.Worker(**{**options, "servers": ["127.0.0.1:1"], "enrol_timeout": 0.5})
    with pytest.raises(EnrollmentError, match="can't be reached") as failed:
        worker.start()
    assert failed.value.retryable


def test_a_member_starts_also_when_no_server_answers(server: LiveServer, options: dict[str, Any]):
    with zl.Worker(**options) as worker:
        worker.wait_ready(READY_SECS)
        node_id = worker.node_id
    with zl.Worker(**{**options, "servers": ["127.0.0.1:1"]}) as worker:
        assert worker.node_id == node_id
        assert not worker.wait_ready(0.1)
        assert worker.state().phase is Phase.CONNECTING


def test_a_second_worker_with_the_same_identity_is_rejected(options: dict[str, Any]):
    with zl.Worker(**options), pytest.raises(IdentityError, match="another Worker"):
        zl.Worker(**options).start()


def test_a_worker_leaves_when_its_with_block_raises(server: LiveServer, options: dict[str, Any]):
    def block() -> None:
        with zl.Worker(**options) as worker:
            worker.wait_ready(READY_SECS)
            raise LookupError("mine")

    with pytest.raises(LookupError, match="mine"):
        block()
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


def wait_end(worker: zl.Worker) -> None:
    """Waits until the membership has ended by an error."""
    eventually(lambda: "anew" in str(worker.state().last_error), within=60, what="it is cut off")
    assert worker.state().phase is Phase.REMOVED


def test_a_removed_node_ends_and_says_what_to_move(server: LiveServer, options: dict[str, Any]):
    with zl.Worker(**options) as worker:
        worker.wait_ready(READY_SECS)
        assert worker.node_id is not None
        server.remove(worker.node_id)
        wait_end(worker)
        with pytest.raises(WorkerRemoved, match=r"move .*identity away"):
            worker.wait_ready(READY_SECS)
    with zl.Worker(**options) as again, pytest.raises(WorkerRemoved):
        again.wait_ready(READY_SECS)
    assert (options["data_dir"] / "worker" / "identity" / "cert.pem").exists()


# --- certificates ---------------------------------------------------------------------------------


def newer_than(ends_ms: int) -> Callable[[dict[str, Any]], bool]:
    """Whether a node has a certificate that ends later than that."""
    return lambda node: node["certificate_not_after_ms"] > ends_ms


def test_a_renewal_is_not_noticed(tmp_path: Path):
    # Dated back five minutes, so past its half when it comes: renewed every five seconds.
    with live_server(tmp_path / "server", life_s=20, **TTL) as server:
        given = {"servers": [server.address], "token": server.token(), "name": "w1"}
        with zl.Worker(**given, data_dir=tmp_path / "w1") as worker:
            worker.wait_ready(READY_SECS)
            ends = server.nodes()["w1"]["certificate_not_after_ms"]
            for _ in range(2):
                last, node = ends, server.wait_node("w1", newer_than(ends))
                ends = node["certificate_not_after_ms"]
            # The newest one is in use: the server has let go of the connection with the last.
            assert worker.wait_ready(0)
            not_after = worker.state().certificate_not_after
            assert not_after is not None
            assert not_after.timestamp() * 1000 >= last
            assert node["connected"]
            assert worker.state().phase is Phase.CONNECTED
        assert server.kinds("w1") == ["enrolled", "joined", "left"]


def wait_expired(data_dir: Path) -> datetime:
    """Returns the end of the stored certificate: a worker may renew it until it has stopped."""
    identity = IdentityStore(data_dir / "worker" / "identity").load()
    assert identity is not None
    ends = identity.not_after
    eventually(lambda: datetime.now(UTC) > ends, within=60, what="the certificate has expired")
    return ends


def test_an_expired_certificate_is_renewed_at_the_start(tmp_path: Path):
    with live_server(tmp_path / "server", life_s=2, **TTL) as server:
        given = {"servers": [server.address], "data_dir": tmp_path / "w1", "name": "w1"}
        with zl.Worker(**given, token=server.token()) as worker:
            node_id = worker.node_id
        ends = wait_expired(tmp_path / "w1")
        with zl.Worker(**given) as worker:
            assert worker.node_id == node_id
            assert worker.state().certificate_not_after > ends


def test_a_certificate_that_expired_too_long_ago_requires_a_new_token(tmp_path: Path):
    with live_server(tmp_path / "server", life_s=1, renewal_grace_s=0, **TTL) as server:
        given = {"servers": [server.address], "data_dir": tmp_path / "w1", "name": "w1"}
        with zl.Worker(**given, token=server.token()):
            pass
        wait_expired(tmp_path / "w1")
        with pytest.raises(EnrollmentError, match="start it with a new token") as refused:
            zl.Worker(**given).start()
        assert "--token-file" in refused.value.__notes__[0]


# --- coroutines -----------------------------------------------------------------------------------


async def test_an_async_worker_runs_on_the_callers_loop(
    server: LiveServer, options: dict[str, Any]
):
    threads = set(asyncio.all_tasks())
    async with zl.Worker(**options) as worker:
        assert await worker.wait_ready_async(READY_SECS)
        assert {task.get_name() for task in asyncio.all_tasks() - threads} > {"zlayer-worker"}
        server.wait_state("w1", "Ready")
        with pytest.raises(ZLayerError, match=r"await worker\.stop_async"):
            worker.stop()
    assert server.kinds("w1") == ["enrolled", "joined", "left"]
    assert set(asyncio.all_tasks()) == threads


async def test_a_worker_leaves_when_its_coroutine_raises(
    server: LiveServer, options: dict[str, Any]
):
    async def block() -> None:
        async with zl.Worker(**options) as worker:
            await worker.wait_ready_async(READY_SECS)
            raise LookupError("mine")

    with pytest.raises(LookupError, match="mine"):
        await block()
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


async def test_a_worker_leaves_when_its_task_is_cancelled(
    server: LiveServer, options: dict[str, Any]
):
    ready = asyncio.Event()

    async def member() -> None:
        async with zl.Worker(**options) as worker:
            await worker.wait_ready_async(READY_SECS)
            ready.set()
            await asyncio.Event().wait()

    task = asyncio.create_task(member())
    await ready.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


async def test_cancelling_a_start_ends_the_enrolment(options: dict[str, Any]):
    worker = zl.Worker(**{**options, "servers": ["127.0.0.1:1"], "enrol_timeout": None})
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.5):
            await worker.start_async()
    with pytest.raises(TimeoutError):  # It can be started again: nothing of the first is left.
        async with asyncio.timeout(0.1):
            await worker.start_async()


async def test_an_async_worker_reports_its_removal(server: LiveServer, options: dict[str, Any]):
    async with zl.Worker(**options) as worker:
        await worker.wait_ready_async(READY_SECS)
        assert worker.node_id is not None
        server.remove(worker.node_id)
        await asyncio.to_thread(wait_end, worker)
        with pytest.raises(WorkerRemoved):
            await worker.wait_ready_async(READY_SECS)


async def test_the_plain_form_works_inside_a_running_loop(
    server: LiveServer, options: dict[str, Any]
):
    """A notebook always has a running loop."""
    with zl.Worker(**options) as worker:
        assert worker.wait_ready(READY_SECS)
        await asyncio.sleep(0)
        with pytest.raises(ZLayerError, match="async with"):
            await worker.wait_ready_async()
        with pytest.raises(ZLayerError, match=r"call `worker.stop\(\)`"):
            await worker.stop_async()
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


# --- processes of their own -------------------------------------------------------------------


def program(options: dict[str, Any], body: str) -> tuple[str, str]:
    """A program with a `make()` that makes the worker, and its argument."""
    head = """
        import json, logging, os, sys, threading, asyncio
        import zlayer_native as zl
        from zlayer_native.errors import ForkedProcess, IdentityError
        from zlayer_native.testing import hold_gil
        logging.basicConfig(level=logging.INFO)
        options = json.loads(sys.argv[1])
        def make(): return zl.Worker(**options)
    """
    return head + body, json.dumps(options, default=str)


def run(options: dict[str, Any], body: str, **how: Any) -> Any:
    code, argument = program(options, body)
    return run_script(code, argument, **how)


def test_a_worker_imports_no_heavy_modules(options: dict[str, Any]):
    ended = run(
        options,
        """
        with make() as worker:
            worker.wait_ready(20)
            print([name for name in ("grpc", "google", "pydantic", "rich") if name in sys.modules])
        """,
    )
    assert (ended.code, ended.output) == (0, "[]\n"), ended.errors


def test_an_interpreter_that_ends_without_a_stop_leaves_and_ends_soon(
    server: LiveServer, options: dict[str, Any]
):
    ended = run(
        options,
        """
        worker = make()
        worker.start()
        worker.wait_ready(20)
        print("ending")
        """,
    )
    assert ended.code == 0, ended.errors
    assert ended.ended_within(5), ended
    server.wait_state("w1", "Left")  # An exit does not wait long for that.
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


def test_a_worker_whose_loop_ended_without_a_stop_leaves_at_exit(
    server: LiveServer, options: dict[str, Any]
):
    ended = run(
        options,
        """
        loop = asyncio.new_event_loop()
        worker = make()
        loop.run_until_complete(worker.start_async())
        loop.run_until_complete(worker.wait_ready_async(20))
        print("ending")
        """,
    )
    assert ended.code == 0, ended.errors
    assert ended.ended_within(5), ended
    server.wait_state("w1", "Left")  # An exit does not wait long for that.
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


def test_exit_without_a_server_does_not_hang(server: LiveServer, options: dict[str, Any]):
    with zl.Worker(**options):
        pass
    ended = run(
        {**options, "servers": ["127.0.0.1:1"]},
        """
        make().start()
        print("ending")
        """,
    )
    assert ended.code == 0, ended.errors
    assert ended.ended_within(5), ended


def test_exit_during_enrolment_does_not_hang(options: dict[str, Any]):
    ended = run(
        {**options, "servers": ["127.0.0.1:1"], "enrol_timeout": None},
        """
        threading.Thread(target=make().start, daemon=True).start()
        while "zlayer-worker" not in [thread.name for thread in threading.enumerate()]:
            pass
        print("ending")
        """,
    )
    assert ended.code == 0, ended.errors
    assert ended.ended_within(10), ended


def test_ctrl_c_in_the_block_leaves(server: LiveServer, options: dict[str, Any]):
    ended = run(
        options,
        """
        with make() as worker:
            worker.wait_ready(20)
            print("ready")
            threading.Event().wait()
        """,
        interrupt_on="ready",
    )
    assert "KeyboardInterrupt" in ended.errors
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


def test_sigterm_leaves_too_where_the_program_asks_for_it(
    server: LiveServer, options: dict[str, Any]
):
    """As the docstring of `Worker` has it."""
    line = "signal.signal(signal.SIGTERM, signal.default_int_handler)"
    assert f"`{line}`" in (zl.Worker.__doc__ or "")
    run(
        options,
        f"""
        import signal
        {line}
        with make() as worker:
            worker.wait_ready(20)
            os.kill(os.getpid(), signal.SIGTERM)
            threading.Event().wait()
        """,
    )
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


def test_a_forked_child_says_so_and_takes_nothing_from_its_parent(
    server: LiveServer, options: dict[str, Any]
):
    ended = run(
        options,
        """
        def child(worker):
            for call in (worker.state, worker.stop, lambda: worker.wait_ready(0)):
                try:
                    call()
                except ForkedProcess as error:
                    print(type(error).__name__)
            try:
                worker.start()  # Its own, and the folder is the parent's.
            except IdentityError as error:
                print("has this identity" in str(error))

        with make() as worker:
            worker.wait_ready(20)
            beats = worker.state().beats
            pid = os.fork()
            if pid == 0:
                child(worker)
                sys.stdout.flush()
                sys.exit(0)  # Through the block's end and atexit.
            assert os.waitpid(pid, 0)[1] == 0
            while worker.state().beats < beats + 2:
                threading.Event().wait(0.05)
            print(worker.state().phase, worker.state().reconnects)
        """,
    )
    assert ended.code == 0, ended.errors
    assert ended.output.split() == [*["ForkedProcess"] * 3, "True", "connected", "0"]
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


def test_a_forked_child_can_be_a_worker_of_its_own(
    server: LiveServer, options: dict[str, Any], tmp_path: Path
):
    own = {**options, "token_file": None, "token": server.token(), "name": "w2", "labels": {}}
    ended = run(
        {"first": options, "second": {**own, "data_dir": tmp_path / "w2"}},
        """
        with zl.Worker(**options["first"]) as worker:
            worker.wait_ready(20)
            pid = os.fork()
            if pid == 0:
                with zl.Worker(**options["second"]) as second:
                    os._exit(0 if second.wait_ready(20) else 1)
            print(os.waitpid(pid, 0)[1], worker.state().phase)
        """,
    )
    assert ended.output == "0 connected\n", ended.errors
    assert server.kinds("w2")[:2] == ["enrolled", "joined"]


def test_a_killed_parent_is_missed_at_once_although_its_forked_child_lives(
    server: LiveServer, options: dict[str, Any]
):
    code, argument = program(
        options,
        """
        import signal
        with make() as worker:
            worker.wait_ready(20)
            pid = os.fork()
            if pid == 0:
                sys.stdin.read()  # Lives until the test lets go of it.
                os._exit(0)
            print(pid, flush=True)
            os.kill(os.getpid(), signal.SIGKILL)
        """,
    )
    command = [sys.executable, "-c", textwrap.dedent(code), argument]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as process:
        child = int(process.stdout.readline())
        assert process.wait(PATIENCE) == -signal.SIGKILL
        eventually(lambda: "suspect" in server.kinds("w1"), within=60, what="it is Suspect")
        os.kill(child, 0)  # It is still there.
        process.stdin.close()


@pytest.mark.parametrize("server", [{"grace_secs": 1}], ids=["short_lease"], indirect=True)
def test_holding_the_gil_does_not_interrupt_heartbeats(server: LiveServer, options: dict[str, Any]):
    ended = run(
        options,
        """
        with make() as worker:
            worker.wait_ready(20)
            acks = worker.state().acks
            hold_gil(6)  # Three times the TTL, twice the lease.
            print(worker.state().phase, worker.state().acks - acks >= 2)
        """,
    )
    assert (ended.code, ended.output) == (0, "connected True\n"), ended.errors
    assert server.kinds("w1") == ["enrolled", "joined", "left"]


def test_a_worker_coexists_with_the_programs_own_grpc_loop(
    server: LiveServer, options: dict[str, Any]
):
    """Its grpc.aio loop goes on while a worker enrols beside it."""
    ended = run(
        options,
        """
        import grpc.aio

        async def main():
            own = grpc.aio.server()
            port = own.add_insecure_port("127.0.0.1:0")
            await own.start()
            channel = grpc.aio.insecure_channel(f"127.0.0.1:{port}")
            with make() as worker:
                await channel.channel_ready()
                assert worker.wait_ready(20)
            await channel.close()
            await own.stop(None)
            print("done")

        asyncio.run(main())
        """,
    )
    assert (ended.code, ended.output) == (0, "done\n"), ended.errors
    assert "BlockingIOError" not in ended.errors

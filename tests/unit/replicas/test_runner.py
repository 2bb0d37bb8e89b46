"""The runner of services against the real guard, with a session that the test controls."""

import asyncio
import contextlib
import os
import signal
import socket
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.harness import command_of, eventually
from tests.patience import PATIENCE
from tests.ports import free_port
from tests.unit.replicas import fake_session
from tests.unit.replicas.background_runs import Run, replica
from tests.unit.replicas.fake_session import Session
from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import LogsAsked
from zlayer_native.model.streams.socket_stream import SocketStream
from zlayer_native.replicas import guard_health
from zlayer_native.replicas.driver import CannotStart, boot_ms
from zlayer_native.replicas.guard import GuardClient
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.guarded.guard_spec import guard_spec
from zlayer_native.replicas.isolation.bulkhead import end_threads


@pytest.fixture
async def runs(tmp_path: Path) -> AsyncIterator[Run]:
    run = Run(tmp_path)
    yield run
    await run.end_all()
    with contextlib.suppress(ZLayerError, OSError):
        guard = await GuardClient.connect(tmp_path)
        os.kill(guard.hello["pid"], signal.SIGKILL)
        await guard.close()


async def test_assigned_replicas_run_and_unassigned_ones_stop(runs: Run, tmp_path: Path) -> None:
    session = Session()
    runner = runs(session)
    await session.until(lambda states: states == {})
    assert not (tmp_path / "guard.sock").exists(), "nobody needs a guard without work"
    session.assign(replica(1, "exec sleep 1000"), replica(2, "exit 3", restart={"on": "never"}))
    runner.wake()
    report = await session.until(lambda states: states == {1: "healthy", 2: "ended"})
    assert [one["detail"] for one in report["replicas"]] == ["", "exit code 3"]
    session.assign(replica(3, "exec sleep 1000"))
    runner.wake()
    await session.until(lambda states: states == {3: "healthy"})


@pytest.mark.parametrize(("slot", "keys"), [(0, {}), (1, {"singleton": True})])
async def test_a_run_that_the_cluster_does_not_know_ends_before_the_next_starts(
    runs: Run, tmp_path: Path, slot: int, keys: dict[str, Any]
) -> None:
    trapped, go = tmp_path / "trapped", tmp_path / "go"
    script = f"trap '' TERM; : > {trapped}; until [ -e {go} ]; do sleep 0.02; done"
    session = Session()
    session.assign({**replica(1, script, stop={"timeout": "10m"}), "slot": slot})
    runner = runs(session)
    await asyncio.to_thread(eventually, trapped.exists, within=PATIENCE, what="the trap")
    session.assign(replica(2, "exec sleep 1000", **keys), replica(3, "sleep 1000", service="api"))
    runner.wake()
    report = await session.until(lambda states: states.get(3) == "healthy")
    seen = {one["fence"]: (one["state"], one["detail"]) for one in report["replicas"]}
    assert seen[2] == ("starting", f"waiting for web.{slot}.1 to exit")
    go.touch()
    await session.until(lambda states: states == {2: "healthy", 3: "healthy"})


async def test_two_assigned_runs_of_a_slot_run_side_by_side(runs: Run) -> None:
    session = Session()
    session.assign(replica(1, "exec sleep 1000"), replica(2, "exec sleep 1000"))
    runs(session)
    await session.until(lambda states: states == {1: "healthy", 2: "healthy"})


async def test_a_burst_of_slow_starts_does_not_take_a_step_for_each(
    runs: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    count, may_end, turn = 300, asyncio.Event(), asyncio.Lock()

    async def start(*_: object) -> None:
        await may_end.wait()
        async with turn:
            for _ in range(10):  # A real start also takes several turns of the event loop.
                await asyncio.sleep(0)
        raise CannotStart("no such program")

    monkeypatch.setattr(GuardDriver, "start", start)
    session = Session()
    session.assign(*(replica(fence, "true") for fence in range(1, count + 1)))
    runs(session)
    await session.until(lambda states: [*states.values()] == ["starting"] * count)
    may_end.set()
    await session.until(lambda states: [*states.values()] == ["ended"] * count)
    assert len(session.reports) < count / 3


async def test_the_next_process_adopts_what_runs_before_it_reports(
    runs: Run, tmp_path: Path
) -> None:
    session = Session()
    session.assign(replica(1, "echo $$ > pid; exec sleep 1000"))
    first = runs(session)
    await session.until(lambda states: states == {1: "healthy"})
    await runs.end(first)
    await first.close()
    second = Session()
    second.is_told = False
    second.assign(replica(1, "echo $$ > pid; exec sleep 1000"))
    runner = runs(second)
    await asyncio.sleep(0.2)  # Time to do what must not be done.
    assert second.reports == [], "nothing is stopped or told before the cluster has spoken"
    second.is_told = True
    runner.wake()
    await second.until(lambda states: states == {1: "healthy"})
    assert [one["state"] for one in second.reports[0]["replicas"]] == ["healthy"]
    guard = await GuardClient.connect(tmp_path)
    (state,) = await guard.list()
    await guard.close()
    file = tmp_path / "work" / "web.0" / "pid"
    written = await asyncio.to_thread(
        eventually, lambda: file.exists() and file.read_text(), within=PATIENCE, what="its pid"
    )
    assert int(written) == state["pid"]
    assert state["restarts"] == 0


async def test_a_stream_waits_until_the_next_process_has_adopted_what_runs(
    runs: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    session = Session()
    session.assign(replica(1, "exec sleep 1000"))
    first = runs(session)
    await session.until(lambda states: states == {1: "healthy"})
    await runs.end(first)
    await first.close()
    adopt, may_adopt = GuardDriver.adopt, asyncio.Event()

    async def held(driver: GuardDriver) -> None:
        await may_adopt.wait()
        await adopt(driver)

    ours, theirs = socket.socketpair()
    monkeypatch.setattr(GuardDriver, "adopt", held)
    monkeypatch.setattr(session, "open_stream", lambda _: theirs.detach(), raising=False)
    runs(session).take({"type": "stream"})
    with await SocketStream.of(ours.detach()) as stream:
        await stream.send({"kind": "port-forward", "replica": "web.0.1", "caller": "ada"})
        await stream.send({"port": "http"})
        await asyncio.sleep(0.2)  # Time to answer too early.
        may_adopt.set()
        assert (await stream.receive())[0] == {"accepted": True}
        with pytest.raises(ZLayerError, match=r"web\.0 has no port http"):
            await stream.receive()


async def guard_pid(folder: Path) -> int:
    guard = await GuardClient.connect(folder)
    await guard.close()
    return int(guard.hello["pid"])


async def test_each_death_of_the_guard_is_reported_and_is_a_restart(
    runs: Run, tmp_path: Path
) -> None:
    session = Session()
    session.assign(replica(1, "exec sleep 1000"), replica(2, "exec sleep 1000"))
    runs(session)
    healthy = {1: "healthy", 2: "healthy"}
    await session.until(lambda states: states == healthy)
    for count in (1, 2):
        pid = await guard_pid(tmp_path)
        session.reports.clear()
        os.kill(pid, signal.SIGKILL)
        report = await session.until(lambda states: states == healthy)
        assert report["guard_death"] == {"count": count, "pid": pid, "replicas": 2}
        assert [status["restarts"] for status in report["replicas"]] == [count, count]


async def test_a_silent_guard_is_reported_while_a_step_waits_for_it(
    runs: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guard_health, "_PROBE_SECS", 0.2)
    session = Session()
    session.assign(replica(1, "exec sleep 1000"))
    runner = runs(session)
    await session.until(lambda states: states == {1: "healthy"})
    pid = await guard_pid(tmp_path)
    os.kill(pid, signal.SIGSTOP)
    try:
        session.assigned[2] = replica(2, "exec sleep 1000")
        runner.wake()
        await session.until(lambda _: session.reports[-1].get("guard_silent", False))
    finally:
        os.kill(pid, signal.SIGCONT)
    await session.until(lambda states: states == {1: "healthy", 2: "healthy"})
    report = await session.until(lambda _: not session.reports[-1].get("guard_silent"))
    assert "guard_death" not in report


async def test_replicas_killed_with_the_guard_restart_under_the_next_guard(
    runs: Run, tmp_path: Path
) -> None:
    session = Session()
    session.assign(replica(1, "echo started; exec sleep 1000"))
    runs(session)
    await session.until(lambda states: states == {1: "healthy"})
    guard = await GuardClient.connect(tmp_path)
    (before,) = await guard.list()
    process = psutil.Process(before["pid"])
    os.kill(guard.hello["pid"], signal.SIGKILL)
    await guard.close()
    async with asyncio.timeout(PATIENCE):
        while True:
            with contextlib.suppress(ZLayerError, OSError):
                guard = await GuardClient.connect(tmp_path)
                states = await guard.list()
                await guard.close()
                if states and states[0]["phase"] == "running":
                    break
            await asyncio.sleep(0.02)  # There is no event for a guard that comes.
    assert states[0]["pid"] != before["pid"]
    assert command_of(process) == []  # It has ended; init may not have reaped it yet.


async def test_a_replica_that_can_not_run_here_has_ended_and_says_why(
    runs: Run,
) -> None:
    session = Session()
    session.assign(replica(1, "true", user="nobody-of-that-name"))
    runs(session)
    report = await session.until(lambda states: states == {1: "ended"})
    assert "no user nobody-of-that-name" in report["replicas"][0]["detail"]


async def test_a_fenced_replica_waits_for_the_lease(
    runs: Run,
) -> None:
    session = Session()
    session.lease_ms = 0
    fenced = {"disconnect": {"stop_on_worker_after": "1s"}}
    session.assign(replica(1, "exec sleep 1000", **fenced))
    runs(session)
    report = await session.until(
        lambda states: states == {1: "starting"} and "cause" in session.reports[-1]["replicas"][0]
    )
    assert "lease" in report["replicas"][0]["detail"]
    session.lease_ms = 1_000
    await session.until(lambda states: states == {1: "healthy"})
    # Without a lease the guard ends it by itself.
    session.lease_ms = 0
    await session.until(lambda states: states == {1: "ended"})


@pytest.mark.timing
async def test_the_next_process_renews_the_lease_for_what_it_adopts(
    runs: Run, tmp_path: Path
) -> None:
    fenced = replica(1, "exec sleep 1000", disconnect={"stop_on_worker_after": 0})
    session = Session()
    session.lease_ms = 5_000
    session.assign(fenced)
    first = runs(session)
    await session.until(lambda states: states == {1: "healthy"})
    await runs.end(first)
    await first.close()
    guard = await GuardClient.connect(tmp_path)
    lease_was = guard.hello["lease_until_boot_ms"]
    await guard.close()
    second = Session()
    second.assign(fenced)
    runs(second)
    await second.until(lambda states: states == {1: "healthy"})
    # There is no event for what must not happen.
    await asyncio.sleep((lease_was - boot_ms()) / 1000 + 0.1)
    guard = await GuardClient.connect(tmp_path)
    (state,) = await guard.list()
    await guard.close()
    assert (state["phase"], state["fence_after_ms"]) == ("running", 0), state


async def test_a_stop_moves_replicas_first_and_then_ends_them(runs: Run, tmp_path: Path) -> None:
    session = Session()
    session.assign(replica(1, "exec sleep 1000"), replica(2, "exec sleep 1000", service="db"))
    runner = runs(session)
    await session.until(lambda states: states == {1: "healthy", 2: "healthy"})
    await runs.end(runner)
    stopping = asyncio.create_task(runner.stop(PATIENCE))
    await session.until(lambda _: session.reports[-1]["draining"])
    session.assign(replica(2, "exec sleep 1000", service="db"))
    await session.until(lambda states: states == {2: "healthy"})
    assert stopping.cancel(), "it waits for the other one"
    await asyncio.wait({stopping})
    async with asyncio.timeout(PATIENCE):
        await runner.stop(0.3)
    assert not runner.has_replicas
    with pytest.raises((FileNotFoundError, ConnectionRefusedError)):
        await GuardClient.connect(tmp_path)


async def test_a_late_answer_to_a_start_does_not_hide_the_end(
    runs: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    start = GuardClient.start

    async def late(guard: GuardClient, spec: Any) -> dict[str, Any]:
        state = await start(guard, spec)
        while runner.has_replicas or not runner._driver.statuses():  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        return state

    monkeypatch.setattr(GuardClient, "start", late)
    session = Session()
    session.assign(replica(1, "exit 1", restart={"on": "never"}))
    runner = runs(session)
    await session.until(lambda states: states == {1: "ended"})


async def test_output_outlives_its_replica_and_the_guard(runs: Run) -> None:
    session = Session()
    session.assign(replica(1, "echo no such table; exit 1", restart={"on": "never"}))
    runner = runs(session)
    await session.until(lambda states: states == {1: "ended"})
    session.assign()
    runner.wake()
    await session.until(lambda states: states == {})
    await runs.end(runner)
    await runner.stop(0)
    asked: LogsAsked = {
        "type": "logs",
        "id": 1,
        "service": "web",
        "slot": 0,
        "fence": 1,
        "cursor": 0,
        "since_ms": 0,
    }
    await runs(session).send_logs(asked)
    ((answer, data),) = session.logs
    assert (answer["error"], b"no such table\n" in data) == ("", True)


async def test_a_replica_can_be_a_program_with_a_configuration_of_its_own(runs: Run) -> None:
    """The variables that it is given are no misspelt keys."""
    session = Session()
    runner = runs(session)
    script = f"exec {sys.executable} -c 'import zlayer_native as zl; zl.load_config()'"
    wanted = replica(
        1, script, restart={"on": "never"}, env={"PYTHONPATH": os.pathsep.join(sys.path)}
    )
    wanted["devices"] = [{"kind": "gpu", "id": "a", "thousandths": 1000}]
    session.assign(wanted)
    runner.wake()
    report = await session.until(lambda states: states == {1: "ended"})
    assert [one["detail"] for one in report["replicas"]] == ["exit code 0"]


def test_a_command_gets_its_ports_and_knows_its_slot(tmp_path: Path) -> None:
    wanted: Any = replica(
        7, "", ports={"http": "auto"}, env={"A": "b"}, health={"http": "/up", "port": "http"}
    )
    wanted["spec"]["run"] = {"exec": ["serve", "--port=${PORT_HTTP}", "${A}", "${UNKNOWN}"]}
    spec = guard_spec(wanted, tmp_path, 1000)
    assert spec["argv"] == ["serve", "--port=21007", "b", "${UNKNOWN}"]
    assert spec["ports"] == {"http": 21_007}
    assert spec["health"]["probe"] == {"kind": "http", "port": 21_007, "path": "/up"}
    assert (spec["env"]["ZLAYER_SERVICE"], spec["env"]["ZLAYER_NODE_ID"]) == ("web", "1000")
    assert spec["workdir"] == str(tmp_path / "work" / "web.0")


async def until(what: str, check: Callable[[], bool]) -> None:
    await asyncio.to_thread(eventually, check, within=PATIENCE, what=what)


async def test_a_restart_has_the_present_address_also_after_an_adoption(runs: Run, tmp_path: Path):
    seen = tmp_path / "seen"
    seen.touch()
    script = f'echo $REPLICA_ADDRESS $OWN $OTHER "${{REPLICA_ADDRESS}}" >> {seen}; exit 1'
    env = {"OWN": "${REPLICA_ADDRESS}:80", "OTHER": "127.0.0.2"}
    session = Session()
    session.assign(replica(7, script, env=env))
    for address in ("127.0.0.2", "127.0.0.3"):
        session.address = address
        runner = runs(session)
        line = f"{address} {address}:80 127.0.0.2 {address}"
        await until(line, lambda line=line: line in seen.read_text())
        await runs.end(runner)
        await runner.close()
        await end_threads()


async def test_only_a_replica_that_listens_on_a_lost_address_is_restarted(
    runs: Run, tmp_path: Path
):
    # With IP_FREEBIND, it listens on an address that this machine does not have.
    program = """
import os, signal, socket, sys
listener = socket.socket()
listener.setsockopt(socket.IPPROTO_IP, 15, 1)
listener.bind((sys.argv[1], int(os.environ["PORT_HTTP"])))
listener.listen()
os.mkdir(f"{sys.argv[2]}/at-{sys.argv[1]}")
signal.pause()
"""

    def listening(fence: int, host: str) -> dict[str, Any]:
        words = [sys.executable, "-Sc", program, host, str(tmp_path)]
        keys = {"service": f"web-{fence}", "exec": words, "ports": {"http": "auto"}}
        return {**fake_session.replica(fence, **keys), "ports": [free_port()]}

    session = Session()
    session.address = "192.0.2.201"
    session.assign(listening(7, "${REPLICA_ADDRESS}"), listening(8, "127.0.0.1"))
    runner = runs(session)
    await until("both listen", lambda: len([*tmp_path.glob("at-*")]) == 2)
    session.address = "127.0.0.2"
    runner.wake()
    await until("it listens again", (tmp_path / "at-127.0.0.2").exists)
    report = await session.until(lambda states: states == {7: "healthy", 8: "healthy"})
    assert {status["fence"]: status["restarts"] for status in report["replicas"]}[8] == 0

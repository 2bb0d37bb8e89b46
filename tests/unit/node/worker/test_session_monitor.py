"""Handling of a session's events."""

import asyncio
import logging
from pathlib import Path

import pytest

from tests.unit.node.worker.fakes import Clock, FakeSession
from zlayer_native.errors import CoreStopped, IdentityInUse, WorkerRemoved
from zlayer_native.node.worker.session_monitor import SessionMonitor
from zlayer_native.system.log import RepeatFilter

FOLDER = Path("/var/lib/zlayerd/worker/identity")


async def monitored(*events: dict[str, object]) -> tuple[SessionMonitor, list[bool]]:
    """Return a monitor that has handled the events, and `is_connected` after each."""
    session, seen = FakeSession({}), []
    monitor = SessionMonitor(FOLDER, on_change=lambda: seen.append(monitor.is_connected.is_set()))
    for event in events:
        session.emit(**event)
    session.end()
    with pytest.raises(CoreStopped):
        await monitor.run(session)
    return monitor, seen


async def test_the_monitor_tracks_whether_the_session_is_connected(
    caplog: pytest.LogCaptureFixture,
):
    caplog.set_level(logging.INFO, "zlayer_native")
    _, seen = await monitored(
        {"type": "connected", "server": "a:1"},
        {"type": "disconnected", "why": "no answer"},
        {"type": "connected", "server": "b:1"},
        {"type": "refused", "why": "not now", "removed": False},
        {"type": "assignments", "revision": 3},
        {"type": "of a later version"},
    )
    assert seen == [True, False, True, False, False, False]
    assert [record.levelname for record in caplog.records] == ["INFO", "WARNING", "INFO", "ERROR"]
    assert "disconnected why=no answer" in caplog.text


async def test_a_removed_node_is_told_what_to_delete():
    session = FakeSession({})
    session.emit(type="refused", why="the node was removed", removed=True)
    with pytest.raises(WorkerRemoved, match="the node was removed") as removed:
        await SessionMonitor(FOLDER).run(session)
    assert f"move {FOLDER}" in str(removed.value)
    assert not removed.value.retryable


async def test_a_worker_whose_identity_was_copied_is_told_to_set_its_folder_aside():
    session = FakeSession({})
    why = "another session of this node took over"
    session.emit(type="refused", why=why, removed=False, superseded=True)
    with pytest.raises(IdentityInUse, match=why) as ended:
        await SessionMonitor(FOLDER).run(session)
    assert f"identity in {FOLDER}" in str(ended.value)
    assert "set its data folder aside" in str(ended.value)
    assert not ended.value.retryable


async def test_failed_connection_attempts_are_logged_once_a_minute(
    caplog: pytest.LogCaptureFixture,
):
    session, clock = FakeSession({}), Clock()
    monitor, lines_by_check = SessionMonitor(FOLDER), []

    async def look(seconds: float) -> None:
        lines_by_check.append(len(caplog.records))
        if len(lines_by_check) == 2:
            session.last_error = "a:1: refused"
        if len(lines_by_check) == 30:
            session.last_error = "a:1: no route"
        if len(lines_by_check) == 33:
            monitor.is_connected.set()
            session.last_error = "from before"
        if len(lines_by_check) == 60:
            raise asyncio.CancelledError
        await clock.sleep(seconds)

    with pytest.raises(asyncio.CancelledError):
        await monitor.report_disconnection(
            session, sleep=look, repeats=RepeatFilter(clock.monotonic)
        )
    lines = [record.getMessage() for record in caplog.records]
    assert [line.partition("why=")[2] for line in lines] == [
        "a:1: refused repeats=0",
        "a:1: refused repeats=11",
        "a:1: refused repeats=11",
        "a:1: no route repeats=0",
    ]
    assert lines_by_check[1] == 0


async def test_a_worker_of_another_cluster_is_told_how_to_enrol_again(
    caplog: pytest.LogCaptureFixture,
):
    session = FakeSession({})
    session.last_error = "a:1: the server is of another cluster"

    async def look(_: float) -> None:
        if caplog.records:
            raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        await SessionMonitor(FOLDER).report_disconnection(session, sleep=look)
    assert f"move {FOLDER} away and start with a new token" in caplog.text

"""Background tasks: errors are logged at once, and supervised tasks are restarted."""

import ast
import asyncio
import contextlib
import logging
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

import zlayer_native
from zlayer_native.errors import CoreStopped, IdentityError
from zlayer_native.system import supervision
from zlayer_native.system.supervision import background_tasks, restarted, spawn

PACKAGE = Path(zlayer_native.__file__).parent
#: The module that may, and the owners that see the ends of their tasks themselves.
HELPER = PACKAGE / "system/supervision.py"
GROUPS = {"group"}
STARTS = {"create_task", "ensure_future", "create_subprocess_exec"}


def unowned(path: Path) -> list[str]:
    """Return the calls that start a task nobody is sure to look at."""
    found = []
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute | ast.Name):
            name = node.func.attr if isinstance(node.func, ast.Attribute) else node.func.id
            owner = ast.unparse(node.func).rpartition(".")[0]
            if name in STARTS and owner not in GROUPS:
                found.append(f"{path.relative_to(PACKAGE)}:{node.lineno}: {ast.unparse(node.func)}")
    return found


def test_every_task_has_an_owner() -> None:
    paths = [path for path in PACKAGE.rglob("*.py") if path != HELPER]
    assert len(paths) > 100
    assert [call for path in paths for call in unowned(path)] == []
    assert unowned(HELPER)  # The check can fail.


async def test_an_error_in_the_background_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    async def fail() -> None:
        raise IdentityError("the clock stepped back")

    async with background_tasks(fail()):
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        (record,) = caplog.records
        assert record.levelno == logging.ERROR
        assert "a background task has failed" in record.getMessage()
        assert "the clock stepped back" in caplog.text


async def test_a_cancelled_task_is_not_logged_as_a_failure(
    caplog: pytest.LogCaptureFixture,
) -> None:
    task = spawn(asyncio.Event().wait(), "waiter")
    task.cancel()
    await asyncio.wait({task})
    assert not caplog.records


async def test_a_supervised_task_restarts_with_backoff_and_logs_each_failure(
    caplog: pytest.LogCaptureFixture,
) -> None:
    waited: list[float] = []
    runs = 0

    async def sleep(seconds: float) -> None:
        waited.append(seconds)

    @restarted("own session", sleep=sleep)
    async def work(last: int) -> None:
        nonlocal runs
        runs += 1
        if runs < last:
            raise IdentityError(f"no certificate, run {runs}")

    await work(9)
    assert runs == 9
    assert waited == [1, 2, 4, 8, 16, 32, 60, 60]
    assert len(caplog.records) == 8
    assert "own session" in caplog.records[0].getMessage()


async def test_a_core_that_has_stopped_ends_it_quietly(caplog: pytest.LogCaptureFixture) -> None:
    @restarted("own session")
    async def work() -> None:
        raise CoreStopped("stopped")

    await work()
    assert not caplog.records


async def test_a_task_that_fails_during_cancellation_is_not_restarted() -> None:
    begun = asyncio.Event()

    @restarted("own session")
    async def work() -> None:
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            raise IdentityError("its end failed, too")

    task = spawn(work(), "own session")
    await begun.wait()
    task.cancel()
    await asyncio.wait({task}, timeout=60)
    assert task.cancelled()


_ENDS_AT_ONCE = """
import asyncio, sys
from zlayer_native.system.supervision import start, start_process

async def own(task):
    try:
        await asyncio.Event().wait()
    finally:
        for _ in range(int(sys.argv[1])):
            await asyncio.sleep(0)
            task.cancel()

async def main(turns):
    global owner
    owner = start(own(start(start_process("true", stderr=asyncio.subprocess.PIPE))))
    for _ in range(turns):
        await asyncio.sleep(0)

for turns in range(6):
    asyncio.run(main(turns))
"""


@pytest.mark.parametrize("again", [0, 5])
def test_a_program_ends_while_a_process_is_being_started(again: int) -> None:
    """A loop that ends cancels all tasks, and then each owner may cancel its tasks again."""
    subprocess.run([sys.executable, "-c", _ENDS_AT_ONCE, str(again)], check=True, timeout=60)


_ENDS_BEFORE_ITS_CHILD = """
import asyncio, gc, pathlib, sys
from zlayer_native.replicas import guard_program
from zlayer_native.system.supervision import start

async def main(begun):
    holds_the_pipe = f"(sleep 0.2; : >{begun}; while kill -0 $PPID; do sleep 0.1; done) &"
    guard_program._command = lambda *_: ["sh", "-c", holds_the_pipe]
    task = start(guard_program.start_guard(begun))
    while not begun.exists():
        await asyncio.sleep(0.01)
    for _ in range(20):  # Its pipes are connected.
        await asyncio.sleep(0)

asyncio.run(main(pathlib.Path(sys.argv[1])))
gc.collect()
"""


def test_a_program_that_ends_before_its_child_prints_no_error(tmp_path: Path) -> None:
    command = [sys.executable, "-c", _ENDS_BEFORE_ITS_CHILD, str(tmp_path / "begun")]
    ended = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60)
    assert ended.stderr == ""


@pytest.mark.parametrize("turns", range(1, 8))
async def test_a_start_that_is_cancelled_leaves_no_pipe_open(turns):
    def pipes():
        links = [os.path.realpath(link) for link in Path("/proc/self/fd").iterdir()]
        return {link for link in links if "pipe:" in link}

    before = pipes()
    options = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    command = ("sh", "-c", "sleep 1 & exec sleep 60")  # As the guard does, a child keeps the pipes.
    starting = asyncio.ensure_future(supervision.start_process(*command, **options))
    for _ in range(turns):
        await asyncio.sleep(0)
    time.sleep(0.05)  # noqa: ASYNC251 - the shell runs, but the loop must not
    starting.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await supervision.end_process(await starting)
    for _ in range(2):  # A transport closes its file in the next turn of the loop.
        await asyncio.sleep(0)
    assert pipes() <= before

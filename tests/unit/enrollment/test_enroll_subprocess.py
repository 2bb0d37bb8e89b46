"""The enrolment subprocess: its input, its answers, and that it never outlives its parent."""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import psutil
import pytest
import uvloop

from tests.patience import PATIENCE
from zlayer_native import errors
from zlayer_native.enrollment import enroll_subprocess
from zlayer_native.enrollment.enroll_subprocess import run_enroll_subprocess
from zlayer_native.enrollment.error_codec import decode_error, encode_error
from zlayer_native.enrollment.retry import ClockSkew, RetryAfter, WrongServer
from zlayer_native.enrollment.rpc_errors import CallRefused
from zlayer_native.errors import EnrollmentError, TokenInvalid, WorkerRemoved, ZLayerError
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.claims import SignedClaims

_READ = "import json, os, sys; paths = json.loads(sys.stdin.readline());"


@pytest.fixture
def child(monkeypatch: pytest.MonkeyPatch) -> Callable[[str], None]:
    """Replace the program of the subprocess."""
    return lambda code: monkeypatch.setattr(enroll_subprocess, "_BOOT", code)


def no_failure(_: ZLayerError) -> None:
    raise AssertionError("no round failed")


#: Children that other tests' modules keep, such as multiprocessing's resource tracker.
_others: set[psutil.Process] = set()


def children() -> list[psutil.Process]:
    return [child for child in psutil.Process().children() if child not in _others]


@pytest.fixture(autouse=True)
def no_child_stays(monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.setattr(enroll_subprocess, "_KILL_SECS", PATIENCE)
    _others.clear()
    _others.update(psutil.Process().children())
    yield
    assert children() == []


async def test_the_subprocess_receives_the_request_and_returns_its_response(
    child: Callable[[str], None],
):
    child(_READ + "print(json.dumps({'done': [json.loads(sys.stdin.readline()), paths]}))")
    request = {"verb": "enrol", "token": "secret"}
    found, paths = await run_enroll_subprocess(request, no_failure)  # type: ignore[misc]  # the fake's answer
    assert found == request
    assert [place for place in paths if place in sys.path] == [p for p in sys.path if p]


async def test_the_token_is_in_no_argument_and_no_environment(
    child: Callable[[str], None], monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setenv("NOTIFY_SOCKET", "/run/systemd/notify")
    child(_READ + "sys.stdin.readline(); print(json.dumps({'done': [sys.argv, dict(os.environ)]}))")
    arguments, environment = await run_enroll_subprocess({"token": "secret"}, no_failure)  # type: ignore[misc]
    assert "secret" not in str(arguments) + str(environment)
    assert "NOTIFY_SOCKET" not in environment


async def test_failed_rounds_are_reported_before_the_response(child: Callable[[str], None]):
    failed = {"failed": encode_error(RetryAfter("a:1: busy", code="UNAVAILABLE"))}
    child(f"print('''{json.dumps(failed)}\\n''' * 2 + '''{json.dumps({'done': {}})}''')")
    told: list[ZLayerError] = []
    assert await run_enroll_subprocess({}, told.append) == {}
    assert [(str(error), type(error)) for error in told] == [("a:1: busy", EnrollmentError)] * 2
    assert all(error.retryable for error in told if isinstance(error, EnrollmentError))


async def test_an_error_is_raised_here(child: Callable[[str], None]):
    refused = {"error": encode_error(TokenInvalid("no whole token", code="token_invalid"))}
    child(f"print('''{json.dumps(refused)}''')")
    with pytest.raises(TokenInvalid, match="no whole token"):
        await run_enroll_subprocess({}, no_failure)


@pytest.mark.parametrize(
    ("code", "told"),
    [
        ("import sys; sys.exit('what went wrong')", r"exit code 1\): what went wrong"),
        ("import os; os.kill(os.getpid(), 9)", r"signal 9\): it said nothing"),
        ("raise ValueError('odd')", "ValueError: odd"),
    ],
    ids=["exit", "killed", "raises"],
)
async def test_a_child_that_ends_without_an_answer_is_quoted(
    child: Callable[[str], None], code: str, told: str
):
    child(code)
    with pytest.raises(ZLayerError, match=told) as ended:
        await run_enroll_subprocess({"token": "x" * 4000}, no_failure)
    assert type(ended.value) is ZLayerError


async def test_a_missing_interpreter_is_named_in_the_error(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("multiprocessing.spawn.get_executable", lambda: b"/no/such/python")
    with pytest.raises(ZLayerError, match="/no/such/python"):
        await run_enroll_subprocess({}, no_failure)


@contextlib.asynccontextmanager
async def hanging(child: Callable[[str], None]) -> AsyncIterator[asyncio.Task[dict[str, Any]]]:
    """Run a subprocess that reports one failure and then hangs."""
    running = asyncio.Event()
    failed = json.dumps({"failed": encode_error(ZLayerError("here"))})
    child(f"import time; print('''{failed}''', flush=True); time.sleep(600)")
    task = asyncio.create_task(run_enroll_subprocess({}, lambda _: running.set()))
    await running.wait()
    yield task


async def test_a_child_that_does_not_end_after_its_answer_blocks_no_loop(
    child: Callable[[str], None], monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(enroll_subprocess, "_EXIT_SECS", 0.3)
    child("import time; print('{\"done\": {}}', flush=True); time.sleep(600)")
    real_exits, has_turned = enroll_subprocess._wait_for_exit, []

    async def exits(popen: subprocess.Popen[bytes], seconds: float) -> bool:
        turn = asyncio.Event()
        asyncio.get_running_loop().call_soon(turn.set)
        has_exited = await real_exits(popen, seconds)
        has_turned.append(turn.is_set())
        return has_exited

    monkeypatch.setattr(enroll_subprocess, "_wait_for_exit", exits)
    assert await run_enroll_subprocess({}, no_failure) == {}
    assert has_turned[0]  # It went on while the child was waited for.


async def test_cancelling_ends_the_subprocess(child: Callable[[str], None]):
    async with hanging(child) as task:
        assert len(children()) == 1
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    assert children() == []


async def test_cancelling_during_its_exit_leaves_no_subprocess(
    child: Callable[[str], None], monkeypatch: pytest.MonkeyPatch
):
    """Its answer has come, so the child is waited for, and the worker is stopped just then."""
    is_waited_for, real_exits = asyncio.Event(), enroll_subprocess._wait_for_exit

    async def exits(popen: subprocess.Popen[bytes], seconds: float) -> bool:
        is_waited_for.set()
        return await real_exits(popen, seconds)

    monkeypatch.setattr(enroll_subprocess, "_EXIT_SECS", 600.0)
    monkeypatch.setattr(enroll_subprocess, "_wait_for_exit", exits)
    child("import time; print('{\"done\": {}}', flush=True); time.sleep(600)")
    task = asyncio.create_task(run_enroll_subprocess({}, no_failure))
    await is_waited_for.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    for thread in threading.enumerate():
        if thread.name == enroll_subprocess._REAPER_NAME:
            await asyncio.to_thread(thread.join, 10)


async def test_the_subprocess_runs_in_its_own_session(child: Callable[[str], None]):
    async with hanging(child) as task:
        (process,) = children()
        assert os.getsid(process.pid) != os.getsid(0)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


def test_the_subprocess_works_under_uvloop(child: Callable[[str], None]):
    child(_READ + "print(json.dumps({'done': {'on': 'uvloop'}}))")
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        assert runner.run(run_enroll_subprocess({}, no_failure)) == {"on": "uvloop"}


async def test_a_system_without_pidfd_open_waits_too(
    child: Callable[[str], None], monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(os, "pidfd_open", None, raising=False)
    child(_READ + "print(json.dumps({'done': {}}))")
    assert await run_enroll_subprocess({}, no_failure) == {}


async def test_the_real_child_ends_with_the_process_that_it_works_for(tmp_path: Path):
    """A killed worker leaves no subprocess behind."""
    code = (
        "import asyncio, sys\n"
        "from zlayer_native.enrollment.enroll_subprocess import run_enroll_subprocess\n"
        "request = {'verb': 'enrol', 'servers': ['127.0.0.1:1'], 'token': sys.argv[2],\n"
        "         'identity_dir': sys.argv[1], 'machine': {}, 'total_secs': None,\n"
        "         'role': 'worker'}\n"
        "asyncio.run(run_enroll_subprocess(request, lambda error: print(error, flush=True)))\n"
    )
    authority = Authority.create(tmp_path / "cluster")
    claims = SignedClaims(
        cluster_id=authority.cluster_id,
        jti="0" * 32,
        created_s=1,
        expires_s=2,
        uses_max=1,
        labels={},
        labels_allowed=(),
    )
    line = authority.token_signer.issue(claims)
    worker = await asyncio.create_subprocess_exec(
        sys.executable, "-c", code, str(tmp_path / "i"), line, stdout=asyncio.subprocess.PIPE
    )
    assert worker.stdout is not None
    assert b"can't be reached" in await worker.stdout.readline()
    (helper,) = psutil.Process(worker.pid).children()
    worker.send_signal(signal.SIGKILL)
    await worker.wait()
    await asyncio.to_thread(psutil.wait_procs, [helper], 10)
    assert not helper.is_running() or helper.status() == psutil.STATUS_ZOMBIE


# --- errors that cross ------------------------------------------------------------------------


@pytest.mark.parametrize("kind", [kind for kind in vars(errors).values() if isinstance(kind, type)])
def test_every_public_error_is_passed_to_the_parent(kind: type[ZLayerError]):
    if not issubclass(kind, ZLayerError):
        return
    error = kind("what happened")
    error.add_note("a note")
    again = decode_error(json.loads(json.dumps(encode_error(error))))
    assert type(again) is kind
    assert str(again) == "what happened"
    assert again.__notes__ == ["a note"]


@pytest.mark.parametrize(
    "error",
    [
        RetryAfter("busy", code="UNAVAILABLE", retry_after_s=3.0),
        ClockSkew("behind"),
        WrongServer("not ours", code="UNAUTHENTICATED"),
        CallRefused("no", code="RESOURCE_EXHAUSTED", reason="token_used_up"),
    ],
)
def test_the_client_s_own_errors_keep_code_and_whether_to_repeat(error: EnrollmentError):
    again = decode_error(encode_error(error))
    assert isinstance(again, EnrollmentError)
    assert (again.code, again.retryable) == (error.code, error.retryable)


def test_a_removed_node_has_an_error_of_its_own():
    assert (
        type(decode_error(encode_error(CallRefused("gone", reason="node_removed"))))
        is WorkerRemoved
    )

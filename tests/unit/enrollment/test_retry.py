"""Retries over several servers, with a fake clock."""

import asyncio
import pickle
from dataclasses import replace

import pytest

from zlayer_native.enrollment.retry import (
    ClockSkew,
    RetryAfter,
    RetryPolicy,
    WrongServer,
    try_servers,
)
from zlayer_native.enrollment.rpc_errors import CallRefused
from zlayer_native.errors import EnrollmentError

THREE = ["a:1", "b:1", "c:1"]


class Script:
    """Gives answers in turn; records the servers asked and the pauses."""

    def __init__(self, *answers: Exception | str, draw: float = 0.0) -> None:
        self.answers = list(answers)
        self.asked: list[str] = []
        self.slept: list[float] = []
        self.now = 0.0
        self.draw = draw

    def retry(self, **fields: float | None) -> RetryPolicy:
        return RetryPolicy(
            sleep=self.sleep, draw=lambda: self.draw, monotonic=lambda: self.now, **fields
        )

    async def sleep(self, seconds: float) -> None:
        self.slept.append(seconds)
        self.now += seconds

    async def attempt(self, server: str) -> str:
        self.asked.append(server)
        answer = self.answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer


def busy() -> EnrollmentError:
    return EnrollmentError("busy", code="UNAVAILABLE", retryable=True)


async def test_the_next_server_is_asked_at_once() -> None:
    script = Script(busy(), busy(), "done")
    assert await try_servers(THREE, script.retry(), script.attempt) == "done"
    assert script.asked == THREE
    assert script.slept == []


async def test_the_first_server_is_drawn() -> None:
    script = Script(busy(), busy(), "done", draw=0.99)
    await try_servers(THREE, script.retry(), script.attempt)
    assert script.asked == ["c:1", "a:1", "b:1"]


async def test_pauses_double_up_to_their_limit_and_are_drawn() -> None:
    script = Script(*(busy() for _ in range(7)), "done", draw=0.5)
    retry = script.retry(pause_secs=1.0, pause_secs_max=5.0, total_secs=None)
    await try_servers(["a:1"], retry, script.attempt)
    assert script.slept == [0.5, 1.0, 2.0, 2.5, 2.5, 2.5, 2.5]


async def test_retries_without_a_deadline_outlast_a_long_outage() -> None:
    script = Script(*(busy() for _ in range(1100)), "done", draw=1.0)
    assert await try_servers(["a:1"], script.retry(total_secs=None), script.attempt) == "done"
    assert script.slept[-1] == 15


async def test_a_retry_hint_sets_the_minimum_pause() -> None:
    script = Script(RetryAfter("later", retry_after_s=7.0), busy(), busy(), "done", draw=0.5)
    retry = script.retry(pause_secs=1.0, total_secs=None)
    await try_servers(["a:1", "b:1"], retry, script.attempt)
    assert script.slept == [7.5]


async def test_the_last_error_is_raised_at_the_deadline() -> None:
    script = Script(*(busy() for _ in range(100)), draw=1.0)
    retry = script.retry(total_secs=60.0, pause_secs=1.0, pause_secs_max=15.0)
    with pytest.raises(EnrollmentError, match="busy"):
        await try_servers(["a:1"], retry, script.attempt)
    assert script.slept == [1, 2, 4, 8, 15, 15, 15]
    assert sum(script.slept) <= 60


async def test_a_permanent_error_is_not_retried() -> None:
    script = Script(EnrollmentError("no", code="UNAUTHENTICATED"))
    with pytest.raises(EnrollmentError, match="no"):
        await try_servers(THREE, script.retry(), script.attempt)
    assert len(script.asked) == 1


async def test_one_wrong_server_among_others_is_retried() -> None:
    script = Script(WrongServer("wrong"), busy(), busy(), "done")
    await try_servers(THREE, script.retry(total_secs=None), script.attempt)
    assert script.asked == ["a:1", "b:1", "c:1", "a:1"]


async def test_each_round_that_is_repeated_is_reported() -> None:
    script = Script(busy(), ClockSkew("behind"), WrongServer("wrong"), busy(), "done")
    failures: list[EnrollmentError] = []
    await try_servers(
        ["a:1", "b:1"], script.retry(total_secs=None), script.attempt, failures.append
    )
    assert [str(failure) for failure in failures] == ["behind", "busy"]
    script = Script(busy(), draw=1.0)
    failures.clear()
    with pytest.raises(EnrollmentError, match="busy"):
        await try_servers(["a:1"], script.retry(total_secs=0.0), script.attempt, failures.append)
    assert failures == []


async def test_a_wrong_clock_is_looked_at_each_second_and_ends_the_pause_when_it_is_set() -> None:
    script = Script(ClockSkew("behind"), "done", draw=1.0)
    ahead = {0.0: 0.0, 1.0: 0.0, 2.0: 0.0, 3.0: 7_200.0}
    retry = script.retry(total_secs=None, pause_secs=10.0)
    retry = replace(retry, wall=lambda: script.now + ahead[script.now])
    await try_servers(["a:1"], retry, script.attempt)
    assert script.slept == [1.0, 1.0, 1.0]


async def test_a_clock_that_stays_wrong_is_asked_about_at_the_usual_pace() -> None:
    script = Script(ClockSkew("behind"), "done", draw=1.0)
    retry = replace(script.retry(total_secs=None, pause_secs=3.5), wall=lambda: script.now)
    await try_servers(["a:1"], retry, script.attempt)
    assert script.slept == [1.0, 1.0, 1.0, 0.5]


async def test_retries_stop_when_all_servers_are_wrong() -> None:
    script = Script(*(WrongServer(f"wrong {n}") for n in range(3)))
    with pytest.raises(WrongServer, match="wrong 2"):
        await try_servers(THREE, script.retry(total_secs=None), script.attempt)
    assert script.slept == []


async def test_an_attempt_that_hangs_is_given_up() -> None:
    async def hang(server: str) -> str:
        await asyncio.Event().wait()
        return server

    retry = RetryPolicy(total_secs=0.0, attempt_secs=0.01)
    with pytest.raises(EnrollmentError, match=r"a:1: no answer within 0\.01 s") as failed:
        await try_servers(["a:1"], retry, hang)
    assert failed.value.retryable
    assert failed.value.code == "DEADLINE_EXCEEDED"


async def test_retries_can_be_cancelled() -> None:
    started = asyncio.Event()

    async def hang(server: str) -> str:
        started.set()
        await asyncio.Event().wait()
        return server

    task = asyncio.create_task(try_servers(["a:1"], RetryPolicy(total_secs=None), hang))
    await started.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


@pytest.mark.parametrize(
    "error",
    [
        WrongServer("x", code="UNAUTHENTICATED"),
        RetryAfter("x", code="UNAVAILABLE", retry_after_s=2.0),
        CallRefused("x", code="INVALID_ARGUMENT", reason="csr_refused"),
    ],
)
def test_the_errors_survive_pickling(error: EnrollmentError) -> None:
    again = pickle.loads(pickle.dumps(error))
    assert isinstance(again, EnrollmentError)
    assert (type(again), str(again), vars(again)) == (type(error), "x", vars(error))

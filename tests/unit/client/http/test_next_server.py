"""When the client goes on to the next server of its list, and when it must not."""

import pytest

from tests.patience import PATIENCE
from tests.ports import free_port
from tests.unit.cli.scripted import SILENCE, problem, said, scripted
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError


@pytest.fixture(autouse=True)
def _secret(_clean: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ZLAYER_TOKEN", "zlat_a-secret-of-this-test")


def client(*ports: int, timeout: float = PATIENCE) -> Api:
    return Remote(",".join(f"http://127.0.0.1:{port}" for port in ports), timeout=timeout).connect()


@pytest.mark.timing
def test_a_read_goes_on_after_silence_and_the_next_call_begins_there() -> None:
    with (
        scripted([SILENCE]) as first,
        scripted([said({"n": 1}), said({"n": 2})]) as second,
        client(first.port, second.port, timeout=2.0) as api,
    ):
        assert [api.get("/a"), api.delete("/a")] == [{"n": 1}, {"n": 2}]


@pytest.mark.parametrize("code", ["no_leader", "no_quorum", "not_leader"])
def test_a_write_goes_on_where_no_leader_got_it(code: str) -> None:
    with (
        scripted([problem(503, code, "no")]) as first,
        scripted([said({"n": 1})]) as second,
        client(first.port, second.port) as api,
    ):
        assert api.delete("/a") == {"n": 1}


@pytest.mark.parametrize("answer", [SILENCE, problem(503, "outcome_unknown", "maybe")])
def test_a_write_that_may_be_done_is_not_sent_again(answer: bytes) -> None:
    with scripted([answer]) as first, scripted([said({})]) as second:
        timeout = 2.0 if answer == SILENCE else PATIENCE
        with (
            client(first.port, second.port, timeout=timeout) as api,
            pytest.raises(ApiError) as refused,
        ):
            api.delete("/a")
        with client(second.port) as api:
            api.get("/unused")
    assert refused.value.code == "outcome_unknown"
    assert second.targets == ["/unused"]


def test_a_refusal_is_raised_when_the_other_servers_are_down() -> None:
    with (
        scripted([problem(503, "no_quorum", "server 2 does not answer")]) as first,
        client(first.port, free_port()) as api,
        pytest.raises(ApiError, match="server 2 does not answer"),
    ):
        api.delete("/a")

"""A server that lags does not refuse a token that another has just created."""

import asyncio

import pytest

from tests.unit.api.api import NODES, problem
from zlayer_native.api import ApiTokens, Scope, new_secret, token_catch_up
from zlayer_native.errors import NoLeader


async def test_a_token_that_arrives_with_the_barrier_is_accepted(api, monkeypatch):
    tokens, api.clock.tokens = api.clock.tokens, ApiTokens(())

    async def catch_up(request):
        assert request == {"barrier": {}}
        api.clock.tokens = tokens

    monkeypatch.setattr(api.core, "admin_request", catch_up)
    assert (await api.get("/api/v1/whoami", Scope.READ))["scope"] == "read"


@pytest.mark.parametrize(
    ("secret", "asked"), [(new_secret(), [{"barrier": {}}]), ("hunter2", [])], ids=["ours", "other"]
)
@pytest.mark.parametrize("refusal", [None, NoLeader("no server leads")])
async def test_an_unknown_secret_is_still_refused(api, secret, asked, refusal):
    api.core.refusal = refusal
    answer = await api.call("GET", NODES, None, headers={"authorization": f"Bearer {secret}"})
    assert problem(answer, 401) == "not_authenticated"
    assert api.core.asked == asked


async def test_a_flood_shares_barriers_and_holds_few_connections(monkeypatch):
    monkeypatch.setattr(token_catch_up, "WAIT_SECS", 60)
    gate, begun = asyncio.Event(), []

    async def barrier():
        begun.append(gate.is_set())
        await gate.wait()

    catch_up = token_catch_up.CatchUp(barrier)
    calls = [asyncio.create_task(catch_up()) for _ in range(500)]
    await asyncio.sleep(0)
    assert sum(not call.done() for call in calls) == token_catch_up.WAITING_MAX
    gate.set()
    await asyncio.gather(*calls)
    assert begun == [False, True], "those who came during the first need a second, and share it"


async def test_a_barrier_that_hangs_is_given_up(monkeypatch):
    monkeypatch.setattr(token_catch_up, "WAIT_SECS", 0)
    begun = []

    async def barrier():
        begun.append(True)
        await asyncio.Event().wait()

    catch_up = token_catch_up.CatchUp(barrier)
    for _ in range(token_catch_up.WAITING_MAX + 1):
        await catch_up()
    assert len(begun) == token_catch_up.WAITING_MAX + 1, "each has given its place back"

"""Fields and metrics of release 2d6d296, in the answers of the API over the built core."""

from __future__ import annotations

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.boundary.real_core import redeem
from tests.unit.api.api import NODES, TOKENS
from tests.unit.api.documented import DOCUMENT
from tests.unit.api.over_core import api_over_core


@pytest.fixture
async def running(tmp_path):
    async with api_over_core(tmp_path) as found:
        yield found


async def test_an_error_has_the_member_error(running):
    missing = (await running.client.get(f"{NODES}/7777")).json()
    assert missing["error"] == {
        "code": "node_not_found",
        "message": "there is no node 7777",
        "hint": "list the nodes with `zlayerd node ls`",
    }
    stranger = await running.client.get(NODES, headers={"authorization": "Bearer wrong"})
    assert stranger.json()["error"]["code"] == stranger.json()["code"]


async def test_a_token_has_its_join_address_and_its_uses(running):
    made = (await running.client.post(TOKENS, json={"uses": 2})).json()
    assert made["join_address"] == running.core.server.address
    path = f"{TOKENS}/{made['jti']}"
    assert (await running.get(path))["uses"] == {}

    uses = {}
    for key in (1, 2):
        command = redeem(made["jti"], key)
        outcome = await running.core.server.propose(command)
        uses[command["certificate"]["key_hash"]] = outcome["node_id"]
    assert (await running.get(path))["uses"] == uses
    assert [token["uses"] for token in (await running.get(TOKENS))["items"]] == [uses]
    # An enrolment reads this view: it must cost the same however often the token was used.
    assert b'"uses"' not in running.core.server.token(made["jti"])


async def test_metrics_have_their_old_names_types_and_units(running):
    await running.core.highest_level()
    await running.core.token()
    text = (await running.client.get("/metrics")).text
    log = (await running.get("/api/v1/status"))["log"]
    families = list(text_string_to_metric_families(text))
    values = {sample.name: sample.value for family in families for sample in family.samples}
    kinds = {sample.name: family.type for family in families for sample in family.samples}
    for name in ("commit_p50_us", "commit_p99_us", "fsync_p50_us", "fsync_p99_us"):
        assert (kinds[f"zlayer_{name}"], values[f"zlayer_{name}"]) == ("gauge", log[name])
    assert values["zlayer_commit_p99_us"] > 0
    assert values["zlayer_ttl_ms"] == 10_000
    for old, kind, current, factor in (
        ("fsync_count", "gauge", "fsync_seconds_count", 1),
        ("ttl_ms", "gauge", "ttl_seconds", 1000),
        ("tick_lag_ms_max", "gauge", "tick_lag_seconds_max", 1000),
        ("expiry_shift_ms_total", "counter", "expiry_shift_seconds_total", 1000),
    ):
        assert kinds[f"zlayer_{old}"] == kind
        assert values[f"zlayer_{old}"] == pytest.approx(values[f"zlayer_{current}"] * factor)


@pytest.mark.parametrize(
    ("name", "field"),
    [("ProblemDocument", "error"), ("Token", "uses"), ("TokenMade", "join_address")],
)
def test_the_openapi_document_marks_old_fields(name, field):
    assert DOCUMENT["components"]["schemas"][name]["properties"][field]["deprecated"] is True

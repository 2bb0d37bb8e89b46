"""`/api/v1/cluster/tokens`: bootstrap tokens are made, shown without secrets, revoked."""

import re
import time
from typing import Any

import pytest

from tests.unit.api.api import JTI, TOKENS, Api, problem, running_api
from tests.unit.core_views import token_view
from zlayer_native.api.routes.tokens import TTL_DEFAULT, TTL_MAX, TTL_MIN, USES_MAX
from zlayer_native.errors import InvalidRequest, LimitReached, TokenNotFound
from zlayer_native.identity import claims


def test_api_limits_match_those_of_the_token_format() -> None:
    assert (TTL_DEFAULT, TTL_MAX) == (claims.TTL_SECS_DEFAULT, claims.TTL_SECS_MAX)
    assert USES_MAX == claims.USES_MAX
    assert 0 < TTL_MIN < TTL_DEFAULT


@pytest.mark.parametrize(
    ("body", "uses", "ttl_secs"),
    [
        ({}, 1, TTL_DEFAULT),
        ({"uses": 20, "ttl_secs": 60}, 20, 60),
        ({"uses": USES_MAX, "ttl_secs": 86_400}, USES_MAX, 86_400),
        ({"ttl_secs": TTL_MIN}, 1, TTL_MIN),
        (
            {"name": "ci.fleet-1", "labels": {"zone": "a"}, "labels_allowed": ["disk", "rack"]},
            1,
            TTL_DEFAULT,
        ),
    ],
)
async def test_a_token_is_made_once_and_in_step_with_its_record(
    api: Api, body: dict[str, Any], uses: int, ttl_secs: int
) -> None:
    before = int(time.time())
    response = await api.call("POST", TOKENS, json=body)
    assert response.status_code == 201, response.text
    answer = response.json()
    (attributed,) = api.core.proposed
    assert (attributed["type"], attributed["actor"]) == ("by", "admin")
    command = attributed["command"]
    (signed,) = api.issuer.issued
    assert re.fullmatch(r"[0-9a-f]{32}", answer["jti"])
    assert answer["token"] == "zlt1-secret-line"
    assert answer["cluster_id"] == "zl-test"
    assert answer["join_addresses"] == ["127.0.0.1:3670"]
    assert before + ttl_secs <= answer["expires_ms"] / 1000 <= time.time() + ttl_secs
    shared = {
        "jti": answer["jti"],
        "name": body.get("name", ""),
        "expires_ms": answer["expires_ms"],
        "role": "worker",
        "uses_max": uses,
        "labels": body.get("labels", {}),
        "labels_allowed": body.get("labels_allowed", []),
    }
    assert command == {"type": "create_token", **shared}
    assert {key: answer[key] for key in shared} == shared
    assert (api.issuer.jti_of(answer["token"]), signed.uses_max, signed.expires_s * 1000) == (
        answer["jti"],
        uses,
        answer["expires_ms"],
    )
    assert (dict(signed.labels), list(signed.labels_allowed)) == (
        shared["labels"],
        shared["labels_allowed"],
    )
    assert signed.expires_s - signed.created_s == ttl_secs


async def test_no_two_tokens_have_one_id(api: Api) -> None:
    made = [(await api.call("POST", TOKENS, json={})).json()["jti"] for _ in range(20)]
    assert len(set(made)) == 20


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ({"uses": 0}, "uses"),
        ({"uses": -1}, "uses"),
        ({"uses": USES_MAX + 1}, "uses"),
        ({"uses": 2**32 - 1}, "uses"),
        ({"uses": 10**400}, "uses"),
        ({"uses": 1.0}, "uses"),
        ({"uses": True}, "uses"),
        ({"uses": "1"}, "uses"),
        ({"uses": None}, "uses"),
        ({"ttl_secs": TTL_MIN - 1}, "ttl_secs"),
        ({"ttl_secs": TTL_MAX + 1}, "ttl_secs"),
        ({"ttl_secs": "1h"}, "ttl_secs"),
        ({"ttl_secs": -3600}, "ttl_secs"),
        ({"name": "Ä"}, "name"),
        ({"name": "a\nb"}, "name"),
        ({"name": "x" * 64}, "name"),
        ({"name": 5}, "name"),
        ({"name": None}, "name"),
        ({"labels": []}, "labels"),
        ({"labels": None}, "labels"),
        ({"labels": {"a": 1}}, "labels.a"),
        ({"labels": {"a": " "}}, "labels.a"),
        ({"labels": {"a": "\x1b[2J"}}, "labels.a"),
        ({"labels": {"../a": "b"}}, "labels"),
        ({"labels": {"zlayer.io/role": "server"}}, "labels"),
        ({"labels": {f"k{n}": "v" for n in range(33)}}, "labels"),
        ({"labels_allowed": "disk"}, "labels_allowed"),
        ({"labels_allowed": ["_Disk"]}, "labels_allowed"),
        ({"labels_allowed": [1]}, "labels_allowed"),
        ({"labels_allowed": ["a", "a"]}, "labels_allowed"),
        ({"labels_allowed": [f"k{n}" for n in range(33)]}, "labels_allowed"),
        ({"use": 1}, "use"),
        ({"jti": JTI}, "jti"),
        ({"expires_ms": 1}, "expires_ms"),
    ],
    ids=str,
)
async def test_a_field_out_of_its_range_is_named_and_nothing_is_made(
    api: Api, body: dict[str, Any], field: str
) -> None:
    response = await api.call("POST", TOKENS, json=body)
    assert problem(response, 400) == "invalid_request"
    assert response.json()["detail"].startswith(f"{field}: ")
    assert api.core.proposed == []
    assert api.issuer.issued == []


async def test_labels_that_do_not_fit_into_a_line_leave_no_record(api: Api) -> None:
    api.issuer.refusal = InvalidRequest("give it fewer or shorter labels", code="invalid")
    response = await api.call("POST", TOKENS, json={})
    assert problem(response, 400) == "invalid_request"
    assert "fewer" in response.json()["detail"]
    assert api.core.proposed == []


async def test_a_token_that_was_not_recorded_is_not_shown(api: Api) -> None:
    api.core.refusal = LimitReached("limit reached: tokens (10000)", code="limit_reached")
    response = await api.call("POST", TOKENS, json={})
    assert problem(response, 409) == "limit_reached"
    assert "zlt1" not in response.text


async def test_tokens_are_listed_and_shown(api: Api) -> None:
    api.core.token_views[JTI] = token = token_view(JTI, use_count=2)
    assert (await api.call("GET", TOKENS)).json()["items"] == [token]
    assert (await api.call("GET", f"{TOKENS}/{JTI}")).json() == token
    assert (await api.call("GET", f"{TOKENS}/{JTI}/nodes")).json()["items"] == [1000, 1001]


async def test_lists_of_tokens_and_of_their_nodes_are_paged(api: Api) -> None:
    api.core.token_views[JTI] = token_view(JTI)
    for path, given, query in (
        (TOKENS, {}, {"after": "", "prefix": "", "limit": 100}),
        (
            TOKENS,
            {"after": JTI, "prefix": "ab", "limit": "1000"},
            {"after": JTI, "prefix": "ab", "limit": 1000},
        ),
        (f"{TOKENS}/{JTI}/nodes", {}, {"after": 0, "limit": 100}),
        (f"{TOKENS}/{JTI}/nodes", {"after": "7", "limit": "1"}, {"after": 7, "limit": 1}),
    ):
        assert (await api.call("GET", path, params=given)).status_code == 200
        assert api.core.queries[-1] == query
    for path, wrong in (
        (TOKENS, {"after": "x"}),
        (TOKENS, {"prefix": "0" * 33}),
        (TOKENS, {"limit": "1001"}),
        (f"{TOKENS}/{JTI}/nodes", {"after": "-1"}),
        (f"{TOKENS}/{JTI}/nodes", {"limit": "0"}),
        (f"{TOKENS}/{JTI}/nodes", {"prefix": "a"}),
    ):
        refused = await api.call("GET", path, params=wrong)
        assert problem(refused, 400) == "invalid_request"
        assert refused.json()["detail"].startswith(f"{next(iter(wrong))}: ")
    assert problem(await api.call("GET", f"{TOKENS}/{'0' * 32}/nodes"), 404) == "token_not_found"


async def test_a_token_is_revoked(api: Api) -> None:
    response = await api.call("DELETE", f"{TOKENS}/{JTI}")
    assert (response.status_code, response.json()) == (200, {"jti": JTI, "revoked": True})
    command = {"type": "revoke_token", "jti": JTI}
    assert api.core.proposed == [{"type": "by", "actor": "admin", "command": command}]


@pytest.mark.parametrize("method", ["GET", "DELETE"])
async def test_an_unknown_token_is_not_found(api: Api, method: str) -> None:
    api.core.refusal = TokenNotFound("there is no token", code="token_not_found")
    assert problem(await api.call(method, f"{TOKENS}/{JTI}"), 404) == "token_not_found"


@pytest.mark.parametrize(
    "text", ["x", JTI[:-1], JTI + "0", JTI.upper(), f"{JTI}%0a", "zlt1", "%00", "..%2f", "0" * 5000]
)
async def test_an_invalid_token_id_is_not_found(api: Api, text: str) -> None:
    for method in ("GET", "DELETE"):
        problem(await api.call(method, f"{TOKENS}/{text}"), 404)
    assert api.core.proposed == []


@pytest.mark.parametrize(
    ("method", "path"),
    [("GET", TOKENS), ("POST", TOKENS), ("GET", f"{TOKENS}/{JTI}"), ("DELETE", f"{TOKENS}/{JTI}")],
)
async def test_an_unknown_query_parameter_is_rejected(api: Api, method: str, path: str) -> None:
    api.core.token_views[JTI] = token_view(JTI)
    response = await api.call(
        method, path, params={"uses": "5"}, json={} if method == "POST" else None
    )
    assert problem(response, 400) == "invalid_request"
    assert api.core.proposed == []


async def test_a_ttl_above_the_server_maximum_is_rejected_with_a_hint(api: Api) -> None:
    refused = await api.call("POST", TOKENS, json={"ttl_secs": 30 * 86_400})
    assert problem(refused, 400) == "invalid_request"
    told = refused.json()
    assert "are valid for 24 h at most" in told["detail"]
    assert "cluster.token_max_ttl" in told["hint"]


async def test_the_longest_life_is_the_servers_maximum() -> None:
    async with running_api(token_max_ttl=7200) as api:
        made = await api.call("POST", TOKENS, json={"longest": True})
        assert made.status_code == 201, made.text
        (claims,) = api.issuer.issued
        assert claims.expires_s - claims.created_s == 7200
        both = await api.call("POST", TOKENS, json={"longest": True, "ttl_secs": 60})
        assert problem(both, 400) == "invalid_request"


async def test_a_server_may_allow_longer_lives() -> None:
    async with running_api(token_max_ttl=TTL_MAX) as api:
        made = await api.call("POST", TOKENS, json={"ttl_secs": TTL_MAX})
        assert made.status_code == 201, made.text

"""Browser sessions have at most the rights of their token, and other sites can't use them."""

import time
from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest

from tests.unit.api.api import NODES, Api, problem, running_api
from zlayer_native.api import ApiTokens, Scope
from zlayer_native.api.security.auth import ApiToken, new_secret
from zlayer_native.api.security.sessions import CODE_SECS, Sessions
from zlayer_native.api.server_origins import ServerOrigins
from zlayer_native.identity.secret_key import SecretKey

SIGN_IN, CODES, WHOAMI = "/api/v1/sign-in", "/api/v1/sign-in/codes", "/api/v1/whoami"
CORDON, OTHER_SERVER = f"{NODES}/1000/cordon", "https://two.example:3669"


def member(server_id: int, api_addr: str, raft_addr: str = "10.0.0.9:3671") -> Any:
    return {"id": server_id, "api_addr": api_addr, "raft_addr": raft_addr}


@pytest.fixture
async def api() -> AsyncIterator[Api]:
    async with running_api(secret_key=SecretKey(b"cluster")) as running:
        running.core.servers_view["items"] = [member(2, "two.example:3669")]
        yield running


async def new_code(api: Api, caller: Scope = Scope.ADMIN, **body: Any) -> str:
    response = await api.call("POST", CODES, caller, json=body)
    assert response.status_code == 201, response.text
    return str(response.json()["code"])


async def use(api: Api, code: str, **headers: str) -> httpx.Response:
    return await api.call("POST", SIGN_IN, None, json={"code": code}, headers=headers)


async def signed_in(api: Api, caller: Scope = Scope.ADMIN, **body: Any) -> dict[str, str]:
    secret = (await use(api, await new_code(api, caller, **body))).json()["secret"]
    assert api.secrets[caller] not in secret
    return {"authorization": f"Bearer {secret}"}


async def cordon(api: Api, headers: dict[str, str]) -> httpx.Response:
    return await api.call("PUT", CORDON, None, json={"cordoned": True}, headers=headers)


async def test_a_code_works_once(api: Api) -> None:
    code = await new_code(api)
    assert (await use(api, code)).json()["name"] == "admin"
    for bad in (code, "", "x" * 5000, "é"):
        assert problem(await use(api, bad), 401) == "invalid_code"
    as_token = {"authorization": f"Bearer {await new_code(api)}"}
    assert problem(await api.call("GET", WHOAMI, None, headers=as_token), 401)


async def test_a_code_needs_the_scope_read(api: Api) -> None:
    assert problem(await api.call("POST", CODES, None, json={}), 401)
    assert problem(await api.call("POST", CODES, Scope.MONITOR, json={}), 403)
    assert problem(await api.call("POST", CODES, json={"scope": "admin"}), 400)


@pytest.mark.parametrize(
    ("caller", "wanted", "scope"),
    [
        (Scope.ADMIN, "operate", "operate"),
        (Scope.ADMIN, "read", "read"),
        (Scope.READ, "operate", "read"),
    ],
)
async def test_a_session_has_the_lower_scope(
    api: Api, caller: Scope, wanted: str, scope: str
) -> None:
    session = await signed_in(api, caller, scope=wanted)
    who = (await api.call("GET", WHOAMI, None, headers=session)).json()
    assert (who["name"], who["scope"], who["is_session"]) == (caller.name.lower(), scope, True)
    assert who["can_operate"] == (scope == "operate")
    assert (await cordon(api, session)).status_code == (200 if who["can_operate"] else 403)
    assert problem(await api.call("POST", CODES, None, json={}, headers=session), 403)


async def test_any_token_may_ask_who_it_is(api: Api) -> None:
    who = await api.get(WHOAMI, Scope.NONE)
    assert (who["scope"], who["is_session"], who["expires_ms"]) == ("none", False, None)


async def test_a_session_and_its_unused_code_end_with_the_token(api: Api) -> None:
    secret, end_s = api.secrets[Scope.ADMIN], int(time.time()) + 3600
    api.clock.tokens = ApiTokens(
        [ApiToken.of_secret(secret, name="ci", scope=Scope.ADMIN, expires_s=end_s)]
    )
    session, code = await signed_in(api), await new_code(api)
    who = await api.call("GET", WHOAMI, None, headers=session)
    assert who.json()["expires_ms"] == end_s * 1000
    api.clock.tokens = ApiTokens([])
    assert problem(await cordon(api, session), 401) == "not_authenticated"
    assert problem(await use(api, code), 401) == "not_authenticated"
    assert api.core.proposed == []


@pytest.mark.parametrize(("material", "status"), [(b"cluster", 200), (b"another", 401)])
async def test_a_session_is_valid_at_the_servers_of_its_cluster(
    api: Api, material: bytes, status: int
) -> None:
    session = await signed_in(api)
    async with running_api(secret_key=SecretKey(material)) as other:
        other.clock.tokens = api.clock.tokens
        assert (await other.call("GET", WHOAMI, None, headers=session)).status_code == status


async def test_a_damaged_session_is_refused(api: Api) -> None:
    value = (await signed_in(api))["authorization"]
    flipped = value[:30] + ("A" if value[30] != "A" else "B") + value[31:]
    for bad in (flipped, value[:-2], value + "AAAA", value + "!", "Bearer zlas_", value * 20):
        assert problem(await cordon(api, {"authorization": bad}), 401), bad


def test_sessions_expire_and_have_no_grants() -> None:
    now_s, secret = 1000.0, new_secret()
    token = ApiToken(name="ci", scope=Scope.READ, sha256="a", grants=("kv:rw:",))

    class One:
        def authenticate(self, given: str) -> ApiToken | None:
            return token if given == secret else None

    sessions = Sessions(One(), bytes(32), lambda: now_s)
    session = sessions.issue(secret, Scope.READ, CODE_SECS)
    found = sessions.authenticate(session)
    assert found is not None
    assert found.grants == ()
    code = sessions.new_code(7)
    assert (sessions.server_of(code), sessions.authenticate(f"zlas_{code}")) == (7, None)
    assert sessions.server_of(session.removeprefix("zlas_")) is None
    now_s += CODE_SECS
    with pytest.raises(Exception, match="session has expired"):
        sessions.authenticate(session)


async def test_another_site_can_neither_sign_in_nor_act_nor_read(api: Api) -> None:
    site, code = {"origin": "https://other.example"}, await new_code(api)
    assert problem(await use(api, code, **site), 403) == "cross_origin"
    assert (await use(api, code)).status_code == 200
    session = await signed_in(api)
    asks = {"access-control-request-method": "PUT"}
    for response, status in (
        (await cordon(api, session | site), 403),
        (await cordon(api, session | {"sec-fetch-site": "cross-site"}), 403),
        (await cordon(api, api.bearer(Scope.ADMIN) | {"origin": OTHER_SERVER}), 403),
        (await api.call("GET", WHOAMI, None, headers=session | site), 200),
        (await api.call("OPTIONS", CORDON, None, headers=site | asks), 401),
    ):
        assert response.status_code == status
        assert "access-control-allow-origin" not in response.headers
    assert api.core.proposed == []


@pytest.mark.parametrize(
    "passed_on",
    [{"sec-fetch-site": "same-origin"}, {"x-forwarded-host": "Dash.example:8080, inner"}],
)
async def test_sign_in_works_behind_a_proxy_that_rewrites_host(
    api: Api, passed_on: dict[str, str]
) -> None:
    page, code = {"origin": "http://dash.example:8080"}, await new_code(api)
    assert "X-Forwarded-Host" in (await use(api, code, **page)).json()["hint"]
    secret = (await use(api, code, **page, **passed_on)).json()["secret"]
    assert (await cordon(api, {"authorization": f"Bearer {secret}"} | page | passed_on)).is_success


async def test_a_page_of_another_server_may_use_its_session_here(api: Api) -> None:
    page = {"origin": OTHER_SERVER, "sec-fetch-site": "same-site"}
    asks = {"access-control-request-method": "PUT"}
    for response, status in (
        (await api.call("OPTIONS", CORDON, None, headers=page | asks), 204),
        (await cordon(api, await signed_in(api) | page), 200),
        (await cordon(api, {"authorization": "Bearer zlas_wrong"} | page), 401),
    ):
        assert response.status_code == status
        assert response.headers["access-control-allow-origin"] == OTHER_SERVER
    assert len(api.core.proposed) == 1


def test_the_origins_of_servers() -> None:
    members: Any = {
        "items": [
            member(1, "127.0.0.1:1", "127.0.0.1:11"),
            member(2, "127.0.0.1:2", "127.0.0.1:12"),
            member(3, "127.0.0.1:3", "127.0.0.1:3"),
            member(4, "Four.example:443"),
            member(5, "127.0.0.1:3669"),  # The loopback of another machine.
            *(member(6, address) for address in ("0.0.0.0:6", "[fd00::6]:6", "")),
        ]
    }
    origins = ServerOrigins(lambda: members, 1, is_tls=False)
    assert origins.others() == ["http://127.0.0.1:2", "https://127.0.0.1:3", "https://four.example"]
    assert origins.has("http://localhost:1")
    assert not any(map(origins.has, ("http://127.0.0.1:3669", "http://four.example", "null", "")))

"""API tokens of the cluster: made, found by their secret, rotated, revoked; and their grants."""

import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import httpx
import pytest
from starlette.types import Message, Receive, Send
from starlette.types import Scope as AsgiScope

from tests.unit.api.api import Api
from tests.unit.api.over_core import Running, api_over_core
from zlayer_native._bridge.documents import Document
from zlayer_native.api import ApiTokens, Callers, Scope, TokenFile, middleware, new_secret
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.security.auth import ApiToken
from zlayer_native.model.generated.views import SecretHolder

PATH = "/api/v1/cluster/api-tokens"


@pytest.fixture
async def running(tmp_path: Path) -> AsyncIterator[Running]:
    async with api_over_core(tmp_path) as api:
        yield api


def callers(running: Running) -> Callers:
    return Callers(TokenFile(Path("nowhere")), running.core.server, 1)


async def test_an_api_token_works_from_creation_until_it_ends(running: Running) -> None:
    made = await running.client.post(PATH, json={"name": "ci", "scope": "operate", "ttl_secs": 60})
    assert made.status_code == 201, made.text
    first = made.json()["secret"]
    token = callers(running).authenticate(first)
    assert token is not None
    assert (token.name, token.scope) == ("ci", Scope.OPERATE)
    assert first not in repr(token)
    again = await running.client.post(PATH, json={"name": "ci", "scope": "read"})
    assert (again.status_code, again.json()["code"]) == (409, "token_exists")

    kept = await running.client.post(f"{PATH}/ci/rotate", json={"keep_secs": 60})
    second = kept.json()["secret"]
    assert all(callers(running).authenticate(secret) for secret in (first, second))
    third = (await running.client.post(f"{PATH}/ci/rotate", json={})).json()["secret"]
    assert callers(running).authenticate(second) is None
    (listed,) = (await running.get(PATH))["items"]
    assert (listed["name"], listed["expires_ms"], listed["server_id"]) == ("ci", None, None)
    assert third not in str(listed)

    assert (await running.client.delete(f"{PATH}/ci")).status_code == 200
    assert callers(running).authenticate(third) is None
    gone = await running.client.delete(f"{PATH}/ci")
    assert (gone.status_code, gone.json()["code"]) == (404, "token_not_found")


@pytest.mark.parametrize(
    ("document", "field"),
    [
        ({"scope": "read"}, "name"),
        ({"name": "a b", "scope": "read"}, "name"),
        ({"name": "admin", "scope": "read"}, "name"),
        ({"name": "a"}, "scope"),
        ({"name": "a", "scope": "root"}, "scope"),
        ({"name": "a", "grants": ["kv:x"]}, "grants"),
        ({"name": "a", "scope": "read", "ttl_secs": 0}, "ttl_secs"),
    ],
)
async def test_an_invalid_token_request_names_the_field(
    running: Running, document: dict[str, object], field: str
) -> None:
    refused = await running.client.post(PATH, json=document)
    assert refused.status_code == 400
    assert field in refused.json()["detail"]
    assert (await running.get(PATH))["items"] == []


class Held:
    """A cluster that knows one secret, which ends at the second 100."""

    now_s = 99.0
    server_id: int | None = None

    def secret_holder(self, sha256: str) -> Document[SecretHolder] | None:
        return Document(
            json.dumps(
                {
                    "name": "ci",
                    "server_id": self.server_id,
                    "scope": "read",
                    "grants": [],
                    "created_ms": 0,
                    "expires_ms": 100_000,
                    "previous_expires_ms": None,
                }
            ).encode()
        )

    def cluster_time_s(self) -> float:
        return self.now_s


def test_an_expired_token_gets_a_distinct_error(tmp_path: Path) -> None:
    held = Held()
    found = Callers(TokenFile(tmp_path / "none"), held, 1)
    assert found.authenticate("a secret") is not None
    assert found.authenticate("x" * 1000) is None
    held.now_s = 100.0
    with pytest.raises(Problem, match="API token ci has expired") as raised:
        found.authenticate("a secret")
    assert raised.value.status == 401


def test_a_servers_own_file_decides_about_its_secret(tmp_path: Path) -> None:
    held = Held()
    found = Callers(TokenFile(tmp_path / "none"), held, 1)
    held.server_id = 2
    token = found.authenticate("a secret")
    assert token is not None
    assert token.name == "ci@2"
    held.server_id = 1
    assert found.authenticate("a secret") is None, "it was taken out of the file"


async def test_a_stream_ends_with_its_token(api: Api) -> None:
    """The first part comes; the token is revoked before the second."""
    sent: list[Message] = []

    async def two_parts(scope: AsgiScope, receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"one", "more_body": True})
        api.clock.tokens = ApiTokens(())
        await send({"type": "http.response.body", "body": b"two", "more_body": True})
        raise AssertionError("it goes on")

    async def send(message: Message) -> None:
        sent.append(message)

    async def receive() -> Message:
        return {"type": "http.disconnect"}

    app = middleware.SecurityMiddleware(two_parts, tokens=api.clock, hosts=frozenset())
    headers = [(name.encode(), value.encode()) for name, value in api.bearer(Scope.READ).items()]
    scope = {
        "type": "http",
        "method": "GET",
        "path": "/api/v1/cluster/events",
        "headers": [(b"host", b"localhost"), *headers],
    }
    await app(scope, receive, send)
    assert [message.get("body") for message in sent[1:]] == [b"one", b""]
    assert not sent[-1].get("more_body")


async def test_a_grant_authorizes_the_routes_that_it_covers(api: Api) -> None:
    secret = new_secret()
    token = ApiToken.of_secret(secret, name="app", scope=Scope.NONE)
    headers = {"authorization": f"Bearer {secret}"}

    async def status(method: str, path: str, *grants: str) -> httpx.Response:
        api.clock.tokens = ApiTokens([replace(token, grants=grants)])
        return await api.client.request(method, path, headers=headers)

    for method, path, grant in [
        ("GET", "/api/v1/cluster/nodes", "nodes:read"),
        ("GET", "/api/v1/cluster/events", "events:read"),
        ("GET", "/api/v1/values?prefix=app/a", "kv:r:app/"),
        ("GET", "/api/v1/values/app-a", "kv:r:app-"),
        ("DELETE", "/api/v1/values/app-a", "kv:rw:app-"),
        ("DELETE", "/api/v1/locks/app?fence=1", "lock:app"),
        ("DELETE", "/api/v1/locks/elect/app?fence=1", "elect:app"),
    ]:
        assert (await status(method, path, grant)).status_code != 403, path
        refused = await status(method, path, "kv:r:other/", "lock:elect")
        assert refused.status_code == 403, path
        assert "or the grant" in refused.text
    assert (await status("GET", "/api/v1/status", "nodes:read")).status_code == 403


async def test_the_grant_for_services_shows_them_without_variables_and_arguments(api: Api) -> None:
    path = "/api/v1/services"
    declared = {"exec": ["web", "--key=s3cret"], "env": {"KEY": "s3cret"}}
    assert (await api.call("PUT", f"{path}/web", json=declared)).is_success
    assert "s3cret" in (await api.call("GET", f"{path}/web", Scope.OPERATE)).text
    assert "s3cret" not in (await api.call("GET", f"{path}/web", Scope.READ)).text
    token = ApiToken.of_secret(api.secrets[Scope.NONE], name="s", scope=Scope.NONE)
    api.clock.tokens = ApiTokens([replace(token, grants=("services:read",))])
    assert [one["name"] for one in (await api.get(path, Scope.NONE))["items"]] == ["web"]
    shown = await api.get(f"{path}/web", Scope.NONE)
    assert shown["spec"]["env"] == {"KEY": "(left out)"}
    assert "s3cret" not in json.dumps(shown)
    assert (await api.call("GET", f"{path}/web/logs", Scope.NONE)).status_code == 403

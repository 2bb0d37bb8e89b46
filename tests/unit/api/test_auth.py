"""Authentication and authorization: every route, every scope, and every kind of rejection."""

import hashlib
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from tests.unit.api.api import EVENTS, JTI, NODES, RAFT, TOKENS, Api, problem
from tests.unit.api.routes import API_TOKENS, CA, DASHBOARD_ROUTES, GUARDED, JOBS, SERVICES, TARGETS
from tests.unit.core_views import node_view, token_view
from zlayer_native.api import ApiTokens, Scope
from zlayer_native.api.security.auth import PREFIX, ApiToken, new_secret
from zlayer_native.model.services import Service, to_spec

SOCKETS = [
    (f"{SERVICES}/{{name}}/logs", Scope.READ),
    (f"{JOBS}/{{name}}/logs", Scope.READ),
    (SERVICES, Scope.READ),
    (EVENTS, Scope.READ),
    ("/api/v1/values", Scope.OPERATE),
    ("/api/v1/streams/{kind}", Scope.OPERATE),
    *((f"/api/v1/volumes/{{volume}}/{one}", Scope.OPERATE) for one in ("export", "import", "move")),
]
#: Their bodies are not JSON, so they have a test of their own.
ARTIFACT_ROUTES = [
    ("GET", "/api/v1/artifacts", Scope.READ),
    ("GET", "/api/v1/artifacts/{sha256}", Scope.OPERATE),
    ("PUT", "/api/v1/artifacts/{sha256}", Scope.OPERATE),
    ("POST", "/api/v1/artifacts/{sha256}/offer", Scope.OPERATE),
]
#: They need a real core, so a bad parameter stops them before their handlers.
TEAM_ROUTES = [
    ("GET", "/api/v1/projects", Scope.READ),
    ("POST", "/api/v1/projects", Scope.ADMIN),
    ("GET", "/api/v1/projects/{name}", Scope.READ),
    ("PUT", "/api/v1/projects/{name}", Scope.ADMIN),
    ("DELETE", "/api/v1/projects/{name}", Scope.ADMIN),
    ("POST", "/api/v1/jobs/{name}/fetched", Scope.OPERATE),
    ("GET", "/api/v1/applications", Scope.READ),
    ("GET", "/api/v1/applications/{name}", Scope.READ),
    ("DELETE", "/api/v1/applications/{name}", Scope.OPERATE),
    ("POST", "/api/v1/applications/{name}/releases", Scope.OPERATE),
    ("POST", "/api/v1/applications/{name}/rollback", Scope.OPERATE),
    ("GET", "/api/v1/sources/{name}", Scope.READ),
    ("GET", "/api/v1/queue", Scope.READ),
    ("GET", "/api/v1/accounting", Scope.READ),
    ("GET", "/api/v1/volumes", Scope.READ),
    ("GET", "/api/v1/volumes/{volume}", Scope.READ),
    ("DELETE", "/api/v1/volumes/{volume}", Scope.OPERATE),
    ("POST", "/api/v1/volumes/{volume}/move", Scope.OPERATE),
    ("POST", "/api/v1/volumes/{volume}/adopt", Scope.ADMIN),
    ("POST", "/api/v1/cluster/volumes/adopt", Scope.ADMIN),
    ("POST", "/api/v1/volume-checks", Scope.OPERATE),
    ("POST", "/api/v1/secrets", Scope.OPERATE),
    ("GET", "/api/v1/routes", Scope.READ),
    ("GET", "/api/v1/discovery/traefik", Scope.MONITOR),
    ("GET", "/api/v1/discovery/servers", Scope.MONITOR),
]
PREFIX_ROUTES = [
    ("GET", "/api/v1/value-snapshot"),
    ("GET", "/api/v1/value-count"),
    ("POST", "/api/v1/value-lookup"),
    ("POST", "/api/v1/value-increment/{key:path}"),
    ("POST", "/api/v1/value-expire/{key:path}"),
    ("DELETE", "/api/v1/values"),
]
BODIES = {
    f"{NODES}/1000/drain": {"draining": True},
    "/api/v1/cluster/drain-preview": {"nodes": [1000]},
    f"{NODES}/1000/cordon": {"cordoned": True},
    f"{NODES}/1000/choose": {"machine": "current"},
    f"{NODES}/1000/labels": {"set": {"zone": "a"}},
    f"{NODES}/1000/name": {"name": "gpu-7"},
    f"{NODES}/1000/grants": {"add": ["kv:r:"]},
    "/api/v1/values/key": {"value": ""},
    TOKENS: {},
    API_TOKENS: {"name": "ci", "scope": "read"},
    f"{API_TOKENS}/web/rotate": {},
    f"{CA}/rotate": {},
    f"{CA}/advance": {"stage": "trust"},
    f"{RAFT}/peers": {"id": 3, "raft_addr": "10.0.0.3:3671", "api_addr": "10.0.0.3:3669"},
    f"{RAFT}/leader": {"to": 2},
    f"{RAFT}/feature-level": {"held": True},
    f"{SERVICES}/web": {"exec": ["web"]},
    f"{JOBS}/web": {"exec": ["web"]},
    f"{SERVICES}/web/scale": {"replicas": 3},
    "/api/v1/internal/scale": {"service": "web", "replicas": 3},
}


#: What stands for the parameters of paths above.
PARAMETERS = {
    "/1000": "/{node_id}",
    "/peers/3": "/peers/{server_id}",
    JTI: "{jti}",
    "/web": "/{name}",
    "/values/key": "/values/{key:path}",
    "/locks/lock": "/locks/{lock:path}",
    "?fence=7": "",
}


def body_of(method: str, path: str) -> dict[str, object] | None:
    if path == "/api/v1/locks/lock":
        return {"holder": "ab" * 16} if method == "POST" else {"fence": 7}
    return BODIES.get(path) if method in ("PUT", "POST") else None


def test_every_route_is_in_the_table(api: Api) -> None:
    """A new route must say here who may call it."""
    known = set()
    for method, path, _ in GUARDED:
        for value, name in PARAMETERS.items():
            path = path.replace(value, name)
        known.add((method, path.partition("?")[0]))
    known |= {("GET", "/"), ("GET", "/health"), ("GET", "/readyz")}
    known |= {("PUT", "/api/v1/log-level")}  # Tested in test_log_level.
    # Tested in tests/cluster/secrets.
    known |= {
        ("GET", "/api/v1/secrets"),
        *((m, "/api/v1/secrets/{name}") for m in ("PUT", "DELETE")),
    }
    known |= {(method, path) for method, path, _ in ARTIFACT_ROUTES + TEAM_ROUTES}
    known |= {("GET", path) for path in DASHBOARD_ROUTES}  # Tested in test_dashboard.
    # Tested in test_sign_in.
    known |= {("POST", "/api/v1/sign-in"), ("POST", "/api/v1/sign-in/codes")}
    known |= {("GET", "/api/v1/whoami")}
    known |= {("POST", "/api/v1/values"), *PREFIX_ROUTES}  # Tested below.
    known |= {("WebSocket", path) for path, _ in SOCKETS}
    routes = {
        (method, route.path)
        for route in api.app.routes
        for method in getattr(route, "methods", {"WebSocket"}) - {"HEAD"}
    }
    assert routes == known


@pytest.mark.parametrize(("method", "path", "least"), TEAM_ROUTES)
async def test_a_team_route_requires_exactly_its_scope(
    api: Api, method: str, path: str, least: Scope
) -> None:
    for scope in Scope:
        response = await api.call(method, path.format(name="a", volume="a.0.b") + "?none=1", scope)
        assert response.status_code == (400 if scope >= least else 403), response.text


@pytest.mark.parametrize(("method", "path"), PREFIX_ROUTES)
async def test_a_prefix_requires_the_operate_scope(api: Api, method: str, path: str) -> None:
    for scope in Scope:
        response = await api.call(method, f"{path}?prefix=a&none=1", scope)
        assert response.status_code == (400 if scope >= Scope.OPERATE else 403), response.text


async def test_a_transaction_requires_the_operate_scope(api: Api) -> None:
    for scope in Scope:
        response = await api.call("POST", "/api/v1/values", scope, json={"unknown": 1})
        assert response.status_code == (400 if scope >= Scope.OPERATE else 403), response.text


@pytest.mark.parametrize(("path", "least"), SOCKETS)
async def test_a_websocket_requires_exactly_its_scope(api: Api, path: str, least: Scope) -> None:
    """Who is let in gets as far as the unknown parameter."""

    async def status(secret: str) -> int:
        receive, send = AsyncMock(return_value={"type": "websocket.connect"}), AsyncMock()
        handshake = {
            "type": "websocket",
            "path": path.format(name="web", kind="exec", volume="a.0.b"),
            "query_string": b"unknown=1",
            "headers": [(b"host", b"localhost")],
            "subprotocols": [f"bearer.{secret}"] if secret else [],
            "extensions": {"websocket.http.response": {}},
        }
        await api.app(handshake, receive, send)
        return send.call_args_list[0].args[0]["status"]

    assert await status("") == 401
    for scope in Scope:
        assert await status(api.secrets[scope]) == (400 if scope >= least else 403)


@pytest.mark.parametrize(("method", "path", "least"), ARTIFACT_ROUTES)
async def test_an_artifact_route_requires_exactly_its_scope(
    api: Api, tmp_path: Path, method: str, path: str, least: Scope
) -> None:
    content = b'{"size": 1}'
    sha256 = hashlib.sha256(content).hexdigest()
    api.core.artifact_dir = tmp_path
    (tmp_path / sha256).write_bytes(content)
    body = {} if method == "GET" else {"content": content}
    for scope in Scope:
        api.core.asked.clear()
        headers = {"content-type": "application/json"}
        response = await api.call(
            method, path.format(sha256=sha256), scope, headers=headers, **body
        )
        assert response.status_code == (200 if scope >= least else 403), response.text
        assert bool(api.core.asked) == (scope >= least)


@pytest.mark.parametrize(("method", "path", "least"), GUARDED)
async def test_a_route_requires_exactly_its_scope(
    api: Api, method: str, path: str, least: Scope
) -> None:
    api.core.node_views[1000] = node_view(1000, "w1")
    api.core.token_views[JTI] = token_view(JTI)
    api.core.values["key"] = {
        "key": "key",
        "value": "",
        "revision": 7,
        "created_revision": 7,
        "changed_ms": 1,
    }
    for scope in Scope:
        api.core.services.add("web", dict(to_spec(Service(name="web", exec=["web"]))))
        api.core.proposed.clear()
        api.core.asked.clear()
        response = await api.call(method, path, scope, json=body_of(method, path))
        if scope >= least:
            assert response.status_code in (200, 201), response.text
            is_of_leader = path in (
                "/metrics",
                "/metrics/usage",
                "/api/v1/usage",
                TARGETS,
                f"{RAFT}/peers",
                f"{RAFT}/snapshot",
            )
            is_of_leader |= SERVICES in path or JOBS in path or path.endswith("/cluster/health")
            reached = api.core.asked or api.core.proposed
            assert bool(reached) == (method != "GET" or is_of_leader)
        else:
            assert problem(response, 403) == "not_allowed"
            assert least.name.lower() in response.json()["detail"]
            assert api.core.proposed == api.core.asked == []


@pytest.mark.parametrize(("method", "path", "least"), GUARDED)
async def test_a_route_without_a_token_does_nothing(
    api: Api, method: str, path: str, least: Scope
) -> None:
    response = await api.call(method, path, None, json=body_of(method, path))
    assert problem(response, 401) == "not_authenticated"
    assert response.headers["www-authenticate"] == "Bearer"
    assert api.core.proposed == []


@pytest.mark.parametrize("path", ["/health", "/readyz"])
async def test_probes_need_no_token(api: Api, path: str) -> None:
    assert (await api.call("GET", path, None)).status_code == 200


@pytest.mark.parametrize(
    "path", ["/api", "/api/v1/none", "/health/", "/health/x", "//health", "/healthz", "/docs"]
)
async def test_an_unknown_path_says_nothing_to_a_stranger(api: Api, path: str) -> None:
    assert problem(await api.client.get(f"http://127.0.0.1:3669{path}"), 401) == "not_authenticated"


def mangled(secret: str) -> list[str]:
    return [
        "",
        "Bearer",
        "Bearer ",
        secret,
        f"Basic {secret}",
        f"Token {secret}",
        f"Bearer{secret}",
        f"Bearer {secret}x",
        f"Bearer {secret[:-1]}",
        f"Bearer {secret.swapcase()}",
        f"Bearer {PREFIX}",
        f"Bearer {secret} {secret}",
        f"Bearer {secret}, Bearer {secret}",
        "Bearer " + "x" * 300,
        "Bearer \xff\xfe",
        f"Bearer {new_secret()}",
    ]


async def test_only_the_exact_secret_in_the_right_scheme_is_let_in(api: Api) -> None:
    secret = api.secrets[Scope.ADMIN]
    for value in mangled(secret):
        headers = {"authorization": value.encode("latin-1")}
        response = await api.client.get(NODES, headers=headers)
        assert problem(response, 401) == "not_authenticated", value
    for value in (f"Bearer {secret}", f"bearer {secret}", f"BEARER  {secret} "):
        assert (await api.client.get(NODES, headers={"authorization": value})).status_code == 200


async def test_two_authorization_headers_are_rejected(api: Api) -> None:
    value = f"Bearer {api.secrets[Scope.ADMIN]}"
    headers = [("authorization", value), ("authorization", value)]
    assert problem(await api.client.get(NODES, headers=headers), 401) == "not_authenticated"


async def test_a_secret_in_the_query_or_a_cookie_is_not_looked_at(api: Api) -> None:
    secret = api.secrets[Scope.ADMIN]
    for options in (
        {"params": {"token": secret}},
        {"params": {"access_token": secret}},
        {"headers": {"cookie": f"token={secret}"}},
        {"headers": {"x-api-key": secret}},
    ):
        assert problem(await api.call("GET", NODES, None, **options), 401)


async def test_a_token_is_rejected_from_its_expiry_time_on(api: Api) -> None:
    secret = new_secret()
    token = ApiToken.of_secret(secret, name="ci", scope=Scope.READ, expires_s=2_000_000)
    api.clock.tokens = ApiTokens([token])
    headers = {"authorization": f"Bearer {secret}"}
    api.clock.now_s = 1_999_999.9
    assert (await api.client.get(NODES, headers=headers)).status_code == 200
    api.clock.now_s = 2_000_000.0
    assert problem(await api.client.get(NODES, headers=headers), 401) == "not_authenticated"


async def test_a_refusal_does_not_say_which_part_was_wrong(api: Api) -> None:
    secret = new_secret()
    expired = ApiToken.of_secret(secret, name="old", scope=Scope.ADMIN, expires_s=1)
    api.clock.tokens = ApiTokens([expired])
    known = await api.client.get(NODES, headers={"authorization": f"Bearer {secret}"})
    unknown = await api.client.get(NODES, headers={"authorization": f"Bearer {new_secret()}"})
    assert known.json() == unknown.json()


def test_a_secret_has_256_bits_and_its_record_does_not_tell_it() -> None:
    secrets = {new_secret() for _ in range(100)}
    assert len(secrets) == 100
    for secret in secrets:
        assert secret.startswith(PREFIX)
        assert len(secret) == len(PREFIX) + 43
        token = ApiToken.of_secret(secret, name="x", scope=Scope.READ)
        for text in (repr(token), ApiTokens([token]).to_json()):
            assert secret[len(PREFIX) :] not in text

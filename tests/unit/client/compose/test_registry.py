"""Reading an image's configuration, from a registry that is a function."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TypeAlias

import httpx
import pytest
from httpx import Request, Response

from zlayer_native.client.compose.registry import read_config
from zlayer_native.errors import ConfigError

Serve: TypeAlias = Callable[[Callable[[Request], Response]], None]
REGISTRY = "registry.example.com"
LOGIN = "YWRhOmh1c2g="  # ada:hush


@pytest.fixture
def serve(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Serve:
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    return lambda answer: monkeypatch.setattr(
        httpx, "Client", partial(httpx.Client, transport=httpx.MockTransport(answer))
    )


def challenge(realm: str) -> Response:
    return Response(401, headers={"WWW-Authenticate": f'Bearer realm="{realm}",service="s"'})


def private_registry(request: Request) -> Response:
    login = request.headers.get("Authorization")
    if request.url.host == "blobs.example.com":
        assert login is None
        return Response(200, json={"config": {"User": "app"}})
    if request.url.host == "auth.example.com":
        assert request.url.params["scope"] == "repository:shop/web:pull"
        return Response(200, json={"token": "t"}) if login == f"Basic {LOGIN}" else Response(401)
    if login != "Bearer t":
        return challenge("https://auth.example.com/token")
    listed = [
        {"digest": arch, "platform": {"os": "linux", "architecture": arch}}
        for arch in ("amd64", "arm64")
    ]
    return {
        "manifests/7": Response(200, json={"manifests": listed}),
        "manifests/arm64": Response(200, json={"config": {"digest": "c"}}),
        "blobs/c": Response(307, headers={"Location": "https://blobs.example.com/c"}),
    }[request.url.path.removeprefix("/v2/shop/web/")]


@pytest.mark.parametrize(
    "settings",
    [
        {"auths": {REGISTRY: {"auth": LOGIN}}},
        {"auths": {REGISTRY: {}}, "credsStore": "test"},
        {"credHelpers": {REGISTRY: "test"}},
    ],
)
def test_dockers_login_is_used_and_not_passed_on(
    serve: Serve, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, settings: object
):
    serve(private_registry)
    with pytest.raises(ConfigError, match="docker login"):
        read_config(f"{REGISTRY}/shop/web:7", "arm64")
    helper = tmp_path / "docker-credential-test"
    helper.write_text("""#!/bin/sh\necho '{"Username": "ada", "Secret": "hush"}'\n""")
    helper.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "config.json").write_text(json.dumps(settings))
    assert read_config(f"{REGISTRY}/shop/web:7", "arm64") == {"User": "app"}


def test_only_loopback_is_asked_without_tls(serve: Serve):
    def answer(request: Request) -> Response:
        if request.url.scheme == "https":
            raise httpx.ConnectError("no TLS")
        return Response(200, json={"config": {"digest": "c"}})

    serve(answer)
    assert read_config("127.0.0.1:5000/web", "amd64")
    with pytest.raises(ConfigError, match="can't be reached"):
        read_config(f"{REGISTRY}/web", "amd64")


@pytest.mark.parametrize(
    ("response", "message"),
    [
        (Response(404), "does not have it"),
        (Response(429), "status 429"),
        (Response(200, text="<html>"), "not an image"),
        (Response(200, json={"manifests": [1]}), "not an image"),
        (Response(200, content=bytes(5 << 20)), "too large"),
        (challenge("http://auth.example.com/token"), "without TLS"),
    ],
)
def test_a_bad_answer_has_a_reason(serve: Serve, response: Response, message: str):
    serve(lambda _: response)
    with pytest.raises(ConfigError, match=message):
        read_config(f"{REGISTRY}/web", "amd64")

"""Reads the configuration of an image from its registry, without its layers."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import re
import subprocess
import time
from pathlib import Path
from typing import Any

import httpx

from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.image_reference import IMAGE_LOOKUP_SECS, for_podman

_SILENCE_SECS_MAX = 5
#: What registries allow for a manifest.
_ANSWER_BYTES_MAX = 4 << 20
_MANIFEST_TYPES = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
_LOOPBACK = re.compile(r"localhost|127(\.\d+){3}")
#: The registry of a short name. Its API and its login are at other hosts of this domain.
_HUB = "docker.io"


def read_config(reference: str, arch: str) -> dict[str, Any]:
    """Return the `config` of an image, for `arch` if it is built for several.

    Raises:
        ConfigError: with the reason alone, which repeats nothing that the registry has sent.
    """
    try:
        registry, _, rest = for_podman(reference).partition("/")
    except ValueError as error:
        raise ConfigError(str(error)) from None
    path, version = re.split("[@:]", rest, maxsplit=1)
    try:
        with contextlib.closing(_Repository(registry, path)) as repository:
            manifest = repository.get(f"manifests/{version}")
            if listed := manifest.get("manifests"):
                best = max(listed, key=lambda item: _fit(item.get("platform", {}), arch))
                manifest = repository.get(f"manifests/{best['digest']}")
            return dict(repository.get(f"blobs/{manifest['config']['digest']}").get("config") or {})
    except ConfigError:
        raise
    except (httpx.HTTPError, OSError, ImportError):  # The last is for a SOCKS proxy.
        raise ConfigError("its registry can't be reached") from None
    except (httpx.InvalidURL, AttributeError, KeyError, RecursionError, TypeError, ValueError):
        raise ConfigError("its registry's answer is not an image") from None


def _fit(platform: dict[str, str], arch: str) -> tuple[bool, bool]:
    return platform.get("os") == "linux", platform.get("architecture") == arch


class _Repository:
    """One repository of a registry. As in Docker, only one on loopback may do without TLS."""

    def __init__(self, registry: str, path: str) -> None:
        self._registry = registry
        self._path = f"library/{path}" if registry == _HUB and "/" not in path else path
        self._is_local = bool(_LOOPBACK.fullmatch(registry.partition(":")[0]))
        self._origin = f"https://registry-1.{_HUB}" if registry == _HUB else f"https://{registry}"
        self._headers = {"Accept": ", ".join(_MANIFEST_TYPES)}
        self._deadline = time.monotonic() + IMAGE_LOOKUP_SECS
        # httpx drops the login when a redirect leads to another origin.
        self._client = httpx.Client(
            follow_redirects=True, timeout=_SILENCE_SECS_MAX, trust_env=not self._is_local
        )

    def close(self) -> None:
        self._client.close()

    def get(self, resource: str) -> Any:
        url = httpx.URL(f"{self._origin}/v2/{self._path}/{resource}")
        try:
            response, body = self._ask(url, self._headers)
        except httpx.TransportError:
            if not (self._is_local and url.scheme == "https"):
                raise
            self._origin = f"http://{self._registry}"
            return self.get(resource)
        if response.status_code == httpx.codes.UNAUTHORIZED and not response.history:
            self._headers |= self._authorization(response.headers.get("WWW-Authenticate", ""))
            response, body = self._ask(url, self._headers)
        return _document(response, body)

    def _authorization(self, challenge: str) -> dict[str, str]:
        login = _docker_login(self._registry)
        basic = {"Authorization": f"Basic {login}"} if login else {}
        if not challenge.lower().startswith("bearer "):
            return basic
        fields = dict(re.findall(r'(\w+)="([^"]*)"', challenge))
        query = {"service": fields.get("service", ""), "scope": f"repository:{self._path}:pull"}
        realm = httpx.URL(fields["realm"]).copy_merge_params(query)
        if realm.scheme != "https" and not (self._is_local and _LOOPBACK.fullmatch(realm.host)):
            raise ConfigError("its registry asks for a login without TLS")
        answer = _document(*self._ask(realm, basic))
        return {"Authorization": f"Bearer {answer.get('token') or answer['access_token']}"}

    def _ask(self, url: httpx.URL, headers: dict[str, str]) -> tuple[httpx.Response, bytes]:
        body = bytearray()
        with self._client.stream("GET", url, headers=headers) as response:
            for chunk in response.iter_bytes():
                body += chunk
                if len(body) > _ANSWER_BYTES_MAX or time.monotonic() > self._deadline:
                    raise ConfigError("its registry's answer is too large or too slow")
        return response, bytes(body)


def _document(response: httpx.Response, body: bytes) -> Any:
    if response.status_code in (httpx.codes.UNAUTHORIZED, httpx.codes.FORBIDDEN):
        raise ConfigError("its registry wants a `docker login`, or does not have it")
    if response.status_code == httpx.codes.NOT_FOUND:
        raise ConfigError("its registry does not have it")
    if not response.is_success:
        raise ConfigError(f"its registry answers with status {response.status_code}")
    return json.loads(body)


def _docker_login(registry: str) -> str | None:
    """Return `USER:PASSWORD` in base64, if `docker login` has stored it for this registry."""
    server = f"https://index.{_HUB}/v1/" if registry == _HUB else registry
    unusable = (AttributeError, KeyError, OSError, RuntimeError, TypeError, ValueError)
    with contextlib.suppress(subprocess.SubprocessError, *unusable):
        folder = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker")
        settings = json.loads((folder / "config.json").read_bytes())
        helper = settings.get("credHelpers", {}).get(server)
        if not helper and (login := settings["auths"][server].get("auth")):
            return str(login)
        command = [f"docker-credential-{helper or settings['credsStore']}", "get"]
        answer = subprocess.check_output(  # noqa: S603 - no shell is involved
            command, input=server.encode(), stderr=subprocess.DEVNULL, timeout=IMAGE_LOOKUP_SECS
        )
        stored = json.loads(answer)
        return base64.b64encode(f"{stored['Username']}:{stored['Secret']}".encode()).decode()
    return None

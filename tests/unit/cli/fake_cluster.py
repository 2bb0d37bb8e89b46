"""A fake cluster behind the real HTTP API, on a real port, in a thread."""

from __future__ import annotations

import asyncio
import json
import socket
import threading
import time
from collections.abc import Callable, Collection
from typing import Any

import uvicorn

from tests.ports import free_port
from tests.unit.api.documented import Documented
from tests.unit.cli.fake_state import FakeState
from zlayer_native.api import ApiOptions, ApiTokens, Scope, create_app, new_secret
from zlayer_native.api.protocol import TokenIssuer
from zlayer_native.api.security.auth import ApiToken
from zlayer_native.errors import CoreStopped, Refused

JOIN_ADDRESS = "10.0.0.1:3670"


class FakeCore:
    """Follows `zlayer_native._bridge.server.Server`; lives as long as one event loop."""

    project = "default"

    def __init__(self, state: FakeState) -> None:
        self.failed: asyncio.Future[CoreStopped] = asyncio.get_running_loop().create_future()
        self.changed = asyncio.Event()
        self._state = state

    def within(self, project: str | None) -> FakeCore:
        return self

    def project_count(self) -> int:
        return 1

    def service_spec(self, name: str, version: int) -> bytes | None:
        spec = self._state.services.specs.get(name, {}).get(version)
        return spec and json.dumps(spec).encode()

    def owned_work(self, owner: str) -> bytes:
        return b'{"items": [], "total": 0}'

    async def propose(self, command: dict[str, Any]) -> dict[str, Any]:
        self._state.propose(command)
        return {"type": "done"}

    async def admin_request(self, request: dict[str, Any]) -> dict[str, Any]:
        return self._state.ask(request)

    def expect_stream(self, node_id: int, number: int) -> int:
        raise Refused("its worker is older than 0.2.0: upgrade it", code="older_worker")

    async def read_barrier(self) -> None:
        self._state.ask({"barrier": {}})

    def members(self) -> dict[str, Any]:
        return {**self._state.servers, "is_changing": False}

    def nodes(self, query: dict[str, Any]) -> bytes:
        return json.dumps(self._state.page(query)).encode()

    def node(self, node_id: int) -> bytes | None:
        node = self._state.nodes.get(node_id)
        return None if node is None else json.dumps(node).encode()

    def volumes(self) -> bytes:
        unreported = self._state.unreported
        return json.dumps(
            {"items": []} | ({"unreported": unreported} if unreported else {})
        ).encode()

    def clients(self, after: int, limit: int) -> bytes:
        return json.dumps({"items": [], "revision": self._state.revision}).encode()

    def tokens(self, query: dict[str, Any]) -> bytes:
        return json.dumps(self._state.tokens_page(query)).encode()

    def token(self, jti: str) -> bytes | None:
        token = self._state.tokens.get(jti)
        return None if token is None else json.dumps(token).encode()

    def token_nodes(self, jti: str, after: int, limit: int) -> bytes | None:
        if jti not in self._state.tokens:
            return None
        ids = sorted(node_id for node_id in self._state.admitted.get(jti, ()) if node_id > after)
        return json.dumps({"items": ids[:limit], "revision": self._state.revision}).encode()

    def events(
        self,
        after: int,
        limit: int,
        classes: Collection[str] = (),
        *,
        before: int | None = None,
    ) -> bytes:
        state = self._state
        items = [
            event
            for event in state.events
            if after < event["revision"] < (before or state.revision + 1)
            and (not classes or event["class"] in classes)
        ]
        items = items[:limit] if before is None else items[max(len(items) - limit, 0) :]
        page = {"items": items, "revision": state.revision, "first_kept": state.first_kept}
        return json.dumps(page).encode()

    async def wait_revision(self, after: int, timeout: float) -> int:
        self._state.streams.put(after)
        try:
            async with asyncio.timeout(timeout):
                while self._state.revision <= after:
                    changed = self.changed
                    await changed.wait()
        except TimeoutError:
            pass
        return self._state.revision

    def status(self) -> bytes:
        return json.dumps(self._state.status()).encode()

    def metrics(self) -> dict[str, float]:
        return {}

    def cluster_time_s(self) -> float:
        return time.time()


class FakeCluster:
    """A server that can be stopped and started again on the same port, with the same state."""

    def __init__(self, issuer: TokenIssuer) -> None:
        self.state = FakeState()
        self.secrets = {scope: new_secret() for scope in Scope}
        self._issuer = issuer
        #: Nobody else takes it while this server is down.
        self._port = free_port()
        self._thread: threading.Thread | None = None
        self._started = threading.Event()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._core: FakeCore | None = None
        self._end: Callable[[], None] | None = None

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self._port}"

    @property
    def secret(self) -> str:
        return self.secrets[Scope.ADMIN]

    def happen(self, kind: str = "joined", **fields: Any) -> int:
        """An event that waiting streams are told at once."""
        revision = self.state.add_event(kind, **fields)
        if self._loop is not None:
            self._loop.call_soon_threadsafe(self._wake)
        return revision

    def _wake(self) -> None:
        assert self._core is not None
        self._core.changed.set()
        self._core.changed = asyncio.Event()

    def start(self) -> None:
        if self._thread is not None:
            return
        self._started.clear()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._serve()))
        self._thread.start()
        assert self._started.wait(30)

    def stop(self) -> None:
        if self._thread is not None:
            assert self._loop is not None
            assert self._end is not None
            self._loop.call_soon_threadsafe(self._end)
            self._thread.join()
            self._thread = self._loop = None

    async def _serve(self) -> None:
        self._core = FakeCore(self.state)
        options = ApiOptions(join_address=JOIN_ADDRESS, is_ready=lambda: self.state.is_ready)
        tokens = _Now(
            ApiTokens(
                ApiToken.of_secret(secret, name=scope.name.lower(), scope=scope)
                for scope, secret in self.secrets.items()
            )
        )
        self.app = Documented(create_app(self._core, tokens, self._issuer, options))
        server = uvicorn.Server(
            uvicorn.Config(
                self.app,
                lifespan="off",
                log_config=None,
                access_log=False,
                timeout_graceful_shutdown=2,
            )
        )

        def end() -> None:
            options.stopping.set()
            server.should_exit = True

        with socket.create_server(("127.0.0.1", self._port)) as listener:
            self._port = listener.getsockname()[1]
            self._loop, self._end = asyncio.get_running_loop(), end
            self._started.set()
            await server.serve([listener])


class _Now:
    def __init__(self, tokens: ApiTokens) -> None:
        self._tokens = tokens

    def authenticate(self, secret: str) -> ApiToken | None:
        return self._tokens.authenticate(secret, 0.0)

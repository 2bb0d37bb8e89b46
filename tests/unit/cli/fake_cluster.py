"""A fake cluster behind the real HTTP API, on a real port, in a thread."""

import asyncio
import json
import socket
import threading
from collections.abc import Callable
from typing import Any

import uvicorn

from tests.ports import free_port
from tests.unit.api.documented import Documented
from tests.unit.api.fake_reads import FakeReads
from tests.unit.cli.fake_state import FakeState
from zlayer_native.api import ApiOptions, ApiTokens, Scope, create_app, new_secret
from zlayer_native.api.protocol import TokenIssuer
from zlayer_native.api.security.auth import ApiToken

JOIN_ADDRESS = "10.0.0.1:3670"


def _of_state(name: str) -> Any:
    """A property that reads an attribute of the state, which a fixture resets for each test."""
    return property(lambda core: getattr(core._state, name))


class StatefulCore(FakeReads):
    """A fake core that applies commands to a `FakeState`. It lives as long as one event loop."""

    node_views = _of_state("nodes")
    token_views = _of_state("tokens")
    servers_view = _of_state("servers")
    services = _of_state("services")
    kept = _of_state("events")
    first_kept = _of_state("first_kept")
    revision = _of_state("revision")
    backup = _of_state("backup")

    def __init__(self, state: FakeState) -> None:
        super().__init__()
        self.changed = asyncio.Event()
        self._state = state

    async def propose(self, command: dict[str, Any]) -> dict[str, Any]:
        self._state.propose(command)
        return {"type": "done"}

    async def admin_request(self, request: dict[str, Any]) -> dict[str, Any]:
        return self._state.ask(request) or await self._common_response(request)

    def nodes(self, query: dict[str, Any]) -> bytes:
        return json.dumps(self._state.page(query)).encode()

    def volumes(self) -> bytes:
        unreported = self._state.unreported
        return json.dumps(
            {"items": []} | ({"unreported": unreported} if unreported else {})
        ).encode()

    def tokens(self, query: dict[str, Any]) -> bytes:
        return json.dumps(self._state.tokens_page(query)).encode()

    def token_nodes(self, jti: str, after: int, limit: int) -> bytes | None:
        if jti not in self._state.tokens:
            return None
        ids = sorted(node_id for node_id in self._state.admitted.get(jti, ()) if node_id > after)
        return json.dumps({"items": ids[:limit], "revision": self._state.revision}).encode()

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
        self._core: StatefulCore | None = None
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
        self._core = StatefulCore(self.state)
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

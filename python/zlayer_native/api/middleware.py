"""Checks that every request passes before a handler sees it.

    framing? -400-> Host? -421-> token? -401-> write from another site? -403-> size? -413->

Every path needs a token, except `OPEN_PATHS`, `SIGN_IN_PATH` and the dashboard's files.
Cross-origin requests are accepted only with a session, from a page that another server of this
cluster has served. A WebSocket counts as a write here, because browsers open one for a page of any
site. `audit` describes what is logged.
"""

import contextlib
import re
import time
from collections.abc import Awaitable, Callable
from urllib.parse import urlsplit

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Send
from starlette.types import Scope as AsgiScope

from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.security.audit import Audit
from zlayer_native.api.security.auth import PREFIX, SESSION_PREFIX, ApiToken, Authenticator
from zlayer_native.errors import CoreError
from zlayer_native.model.limits import REQUEST_BYTES_MAX, VALUE_BYTES_MAX
from zlayer_native.model.readers.builder import SOURCE_BYTES_MAX
from zlayer_native.model.text.cluster_clock import TIME_HEADER
from zlayer_native.system.files.token_file import bare_token

#: Paths that need no token. They reveal nothing about the cluster, except that the server is up.
OPEN_PATHS = frozenset({"/", "/health", "/readyz"})

#: Takes a one-time code in place of a token.
SIGN_IN_PATH = "/api/v1/sign-in"

#: Maximum size of a request body. The largest legitimate one is a token with 32 labels, about 4
#: KiB.
BODY_BYTES_MAX = 64 * 1024

#: Larger limits below these paths, which fit the largest value, secret or service file.
_LARGER_BODIES = {
    "/api/v1/values": 4 * VALUE_BYTES_MAX,  # In base64, with every character escaped.
    "/api/v1/value-lookup": 4 * VALUE_BYTES_MAX,
    "/api/v1/secrets/": REQUEST_BYTES_MAX,
    "/api/v1/secrets": 2 * REQUEST_BYTES_MAX,
    "/api/v1/volume-checks": SOURCE_BYTES_MAX,
    "/api/v1/services/": SOURCE_BYTES_MAX,
    "/api/v1/jobs/": SOURCE_BYTES_MAX,
    "/api/v1/applications/": SOURCE_BYTES_MAX,
}

#: An upload is streamed to disk, and its handler applies `artifacts.max_size`. This is only an
#: upper bound.
_UPLOAD, _UPLOAD_BYTES_MAX = re.compile(r"/api/v1/artifacts/[0-9a-f]{64}"), 1 << 40

#: A Host header: a name, an IPv4 address or an IPv6 address in brackets, and maybe a port.
_HOST = re.compile(r"(?:\[(?P<v6>[0-9a-f:.]+)\]|(?P<name>[a-z0-9._-]+))(?::[0-9]{1,5})?")

_LOOPBACK = frozenset({"localhost", "127.0.0.1", "::1"})
_READS = frozenset({"GET", "HEAD", "OPTIONS"})
_SAME_SITE = frozenset({"same-origin", "none"})

#: Forbid browsers to cache, sniff, frame or execute any response of the API.
_HEADERS = {
    "cache-control": "no-store",
    "content-security-policy": "default-src 'none'; frame-ancestors 'none'",
    "referrer-policy": "no-referrer",
    "x-content-type-options": "nosniff",
}


#: CORS preflight headers for dashboard pages that another server of the cluster has served.
_PREFLIGHT = {
    "access-control-allow-headers": "authorization, content-type, if-none-match",
    "access-control-allow-methods": "GET, POST, PUT, DELETE",
    "access-control-max-age": "600",
}


def is_page(path: str) -> bool:
    """Return whether a path is one of the dashboard's files."""
    return path == "/ui" or path.startswith("/ui/")


def bearer_secret(headers: Headers) -> str:
    """Return the request's bearer token; empty unless it has exactly one."""
    values = headers.getlist("authorization")
    kind, _, secret = values[0].partition(" ") if len(values) == 1 else ("", "", "")
    return bare_token(secret) if kind.lower() == "bearer" else ""


class SecurityMiddleware:
    """ASGI middleware: checks of host, token, origin and body size; headers; audit."""

    def __init__(
        self,
        app: ASGIApp,
        *,
        tokens: Authenticator,
        hosts: frozenset[str],
        is_server_origin: Callable[[str], bool] = lambda _: False,
        on_answer: Callable[[AsgiScope, int, str], None] = lambda *_: None,
        catch_up: Callable[[], Awaitable[None]] | None = None,
        now: Callable[[], float] = time.time,
    ) -> None:
        self._now = now
        self._catch_up = catch_up
        self._app = app
        self._is_server_origin = is_server_origin
        self._on_answer = on_answer
        self._tokens = tokens
        self._audit = Audit()
        self._hosts = _LOOPBACK | {host.lower() for host in hosts}

    async def __call__(self, scope: AsgiScope, receive: Receive, send: Send) -> None:
        """Pass the request on, or reject it with a problem document."""
        if scope["type"] == "lifespan":
            await self._app(scope, receive, send)
            return
        if scope["type"] == "websocket":
            _normalize_websocket_scope(scope)
        sender = _ResponseSender(send, lambda: self._check_token(Headers(scope=scope)))
        scope.setdefault("state", {})["check_token"] = sender.check
        started = time.monotonic()
        code = ""
        try:
            sender.origin = self._server_origin(scope)
            if sender.origin and scope["method"] == "OPTIONS":
                await Response(status_code=204, headers=_PREFLIGHT)(scope, receive, sender.send)
                return
            await self._admit(scope, is_from_server=bool(sender.origin))
            sender.now = self._now if "token" in scope["state"] else None
            await self._app(scope, _with_body_limit(scope, receive), sender.send)
        except Problem as problem:
            code = problem.code
            if sender.status == 0:
                headers = {"www-authenticate": "Bearer"} if problem.status == 401 else None
                await problem.response(headers)(scope, receive, sender.send)
        finally:
            self._audit.note(scope, sender.status, code, time.monotonic() - started)
            self._on_answer(scope, sender.status, code)

    def _server_origin(self, scope: AsgiScope) -> str:
        """Return the origin to allow by CORS, or an empty string.

        Only the cluster's own servers are allowed, and only for sessions and preflight requests.
        """
        headers = Headers(scope=scope)
        origins = headers.getlist("origin")
        is_preflight = scope["method"] == "OPTIONS" and "access-control-request-method" in headers
        is_eligible = len(origins) == 1 and (
            is_preflight or bearer_secret(headers).startswith(SESSION_PREFIX)
        )
        return origins[0] if is_eligible and self._is_server_origin(origins[0]) else ""

    async def _admit(self, scope: AsgiScope, *, is_from_server: bool) -> None:
        headers = Headers(scope=scope)
        if "transfer-encoding" in headers and "content-length" in headers:
            # A proxy may have used the other header, which would allow request smuggling.
            raise Problem(
                400,
                "ambiguous_length",
                "a request must have either one Content-Length or chunked encoding",
            )
        if scope["path"] not in OPEN_PATHS:  # Those reveal nothing that another site could use.
            self._check_host(scope, headers)
            if scope["state"].get("is_reserve"):
                raise Problem(
                    503,
                    "busy",
                    "every connection is in use; only health checks are answered",
                    "try again in a second",
                )
            if scope["path"] != SIGN_IN_PATH and not is_page(scope["path"]):
                scope["state"]["token"] = await self._token_of(headers)
        is_write = scope["method"] not in _READS or scope["type"] == "websocket"
        if is_write and not (is_from_server and "token" in scope["state"]):
            self._check_site(headers)
        if _content_length(headers) > _body_limit(scope):
            raise _body_too_large_problem(scope)

    def _check_host(self, scope: AsgiScope, headers: Headers) -> None:
        hosts = headers.getlist("host")
        # The address that the connection arrived at is safe: DNS rebinding needs a name.
        local_address = (scope.get("server") or ("",))[0]
        if len(hosts) != 1 or _host_of(hosts[0]) not in self._hosts | {local_address}:
            raise Problem(
                421,
                "host_not_allowed",
                "this server does not accept that Host header",
                "add the name that clients use to http.allowed_hosts",
            )

    async def _token_of(self, headers: Headers) -> ApiToken:
        try:
            return self._check_token(headers)
        except Problem as problem:
            is_ours = bearer_secret(headers).startswith((PREFIX, SESSION_PREFIX))
            if problem.code != "not_authenticated" or not is_ours or self._catch_up is None:
                raise
        await self._catch_up()  # Another server may have just created the token.
        return self._check_token(headers)

    def _check_token(self, headers: Headers) -> ApiToken:
        secret = bearer_secret(headers)
        if secret and (token := self._tokens.authenticate(secret)) is not None:
            return token
        raise Problem(
            401,
            "not_authenticated",
            "a valid bearer token is needed",
            "no API token of the cluster has this secret: point --token-file or "
            "ZLAYER_TOKEN_FILE at a token's file, or at a server's <data_dir>/admin.token",
        )

    def _check_site(self, headers: Headers) -> None:
        """Refuse writes that a browser sends for a page of another site."""
        site = headers.get("sec-fetch-site")
        if site is not None and site.lower() not in _SAME_SITE:
            raise Problem(403, "cross_site", "cross-site write requests are not allowed")
        if site is not None and site.lower() == "same-origin":
            # Trust the browser's header, which stays valid even if a proxy has rewritten `Host`.
            return
        # A page of another site can set neither header.
        hosts = [headers.get("host", ""), headers.get("x-forwarded-host", "").partition(",")[0]]
        own_hosts = {host.strip().lower() for host in hosts} - {""}
        if any(_authority_of(origin) not in own_hosts for origin in headers.getlist("origin")):
            raise Problem(
                403,
                "cross_origin",
                "cross-origin write requests are not allowed",
                "behind a proxy, pass on the browser's Host header with its port, as Host or as"
                " X-Forwarded-Host; in nginx: proxy_set_header X-Forwarded-Host $http_host",
            )


class _ResponseSender:
    """Wraps `send` to record the status, and to add the headers that every response has.

    An endless response, such as an event stream, ends with its caller's token: nothing more is sent
    once this server knows that the token was revoked or has expired.

    Args:
        send: the ASGI server's function.
        check: raises a problem once the caller is no longer authenticated.
    """

    def __init__(self, send: Send, check: Callable[[], object]) -> None:
        self._send = send
        self.check = check
        self.status = 0
        #: Origin of a page that may read the response; empty for none.
        self.origin = ""
        #: Returns the cluster's time; set only for authenticated callers.
        self.now: Callable[[], float] | None = None

    async def send(self, message: Message) -> None:
        if message["type"] == "websocket.accept":
            self.status = 101
        elif message["type"].endswith("http.response.start"):
            self.status = message["status"]
            headers = MutableHeaders(scope=message)
            for name, value in _HEADERS.items():
                headers.setdefault(name, value)
            if self.now is not None:
                # The response may be the error that the core has stopped.
                with contextlib.suppress(CoreError):
                    headers[TIME_HEADER] = str(int(self.now() * 1000))
            if self.origin:
                headers["access-control-allow-origin"] = self.origin
                headers.add_vary_header("origin")
        elif message.get("more_body"):
            try:
                self.check()
            except Problem:
                await self._send({"type": "http.response.body", "body": b""})
                raise
        await self._send(message)


def _normalize_websocket_scope(scope: AsgiScope) -> None:
    """Make a WebSocket handshake look like a request. Browsers send the token as a subprotocol."""
    scope["method"] = "GET"
    scope["headers"] = [(name.lower(), value) for name, value in scope["headers"]]
    for offered in scope.get("subprotocols", ()):
        if (secret := offered.removeprefix("bearer.")) != offered:
            scope["headers"].append(
                (b"authorization", b"Bearer " + secret.encode(errors="replace"))
            )


def _with_body_limit(scope: AsgiScope, receive: Receive) -> Receive:
    """Wrap `receive` to refuse a body above the limit, also without a Content-Length."""
    total = 0

    async def limited() -> Message:
        nonlocal total
        message = await receive()
        if message["type"] == "http.request":
            total += len(message.get("body", b""))
            if total > _body_limit(scope):
                raise _body_too_large_problem(scope)
        return message

    return limited


def _body_limit(scope: AsgiScope) -> int:
    if scope["method"] == "PUT" and _UPLOAD.fullmatch(scope["path"]):
        return _UPLOAD_BYTES_MAX
    larger = (limit for path, limit in _LARGER_BODIES.items() if scope["path"].startswith(path))
    return next(larger, BODY_BYTES_MAX)


def _body_too_large_problem(scope: AsgiScope) -> Problem:
    return Problem(413, "body_too_large", f"a body may have at most {_body_limit(scope)} bytes")


def _content_length(headers: Headers) -> int:
    value = headers.get("content-length", "0")
    return int(value) if value.isascii() and value.isdigit() and len(value) < 20 else 1 << 62


def _host_of(value: str) -> str:
    """Return the lower-case host of a Host header, without port or brackets; empty if invalid."""
    match = _HOST.fullmatch(value.strip().lower())
    if match is None:
        return ""
    if match["v6"]:
        return match["v6"]
    # A trailing dot marks a name as fully qualified. After an IP address, it makes that a name.
    name = match["name"].removesuffix(".")
    return match["name"] if name.rpartition(".")[2].isdigit() else name


def _authority_of(origin: str) -> str:
    """Return the lower-case `host:port` of an Origin header; empty if it has none, as in `null`."""
    try:
        return urlsplit(origin).netloc.lower()
    except ValueError:
        return ""

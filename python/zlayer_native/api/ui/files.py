"""Serves the dashboard's files. They hold no data, so they need no token."""

import asyncio
import gzip
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from zlayer_native.api.messages.etag import conditional_response
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.middleware import is_page
from zlayer_native.system.processes import own_package

FOLDER = Path(__file__).with_name("static")

#: No part of a name starts with a dot, so no path leads out of the folder.
_NAME = re.compile(r"(?:[\w-][\w.-]{0,99}/){0,4}[\w-][\w.-]{0,99}", re.ASCII)

#: Anything else, such as a licence, is plain text.
_TYPES = {
    ".css": "text/css",
    ".html": "text/html",
    ".ico": "image/x-icon",
    ".js": "text/javascript",
    ".json": "application/json",
    ".mjs": "text/javascript",
    ".png": "image/png",
    ".svg": "image/svg+xml",
}

_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:;"
    " base-uri 'none'; form-action 'none'; frame-ancestors 'none'; connect-src 'self'"
)

_ZERO_WEIGHT = re.compile(r"q=0(\.0*)?")


@dataclass(frozen=True)
class _File:
    #: Modification time and size of the file when it was read.
    stamp: tuple[int, int]
    plain: bytes
    compressed: bytes


class PageFiles:
    """ASGI middleware that serves `/ui/`, and passes all other paths on.

    Args:
        app: the API.
        other_servers: returns the origins that the page may call besides its own.
        folder: the folder with the files.
    """

    def __init__(
        self, app: ASGIApp, *, other_servers: Callable[[], Sequence[str]], folder: Path = FOLDER
    ) -> None:
        self._app = app
        self._other_servers = other_servers
        self._folder = folder
        self._files: dict[str, _File] = {}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a file, or pass the request on."""
        is_ours = scope["type"] == "http" and is_page(scope["path"])
        app = await self._respond(Request(scope)) if is_ours else self._app
        await app(scope, receive, send)

    async def _respond(self, request: Request) -> Response:
        if request.method not in ("GET", "HEAD"):
            refusal = Problem(405, "method_not_allowed", "this method is not allowed at this path")
            return refusal.response({"allow": "GET, HEAD"})
        if request.scope["path"] == "/ui":
            return RedirectResponse("ui/")
        name = request.scope["path"].removeprefix("/ui/") or "index.html"
        file = await self._file(name) if _NAME.fullmatch(name) else None
        if file is None:
            hint = "the dashboard is at /ui/"
            return Problem(404, "not_found", "there is nothing at this path", hint).response()
        origins = self._other_servers() if name.endswith(".html") else ()
        sockets = ["ws" + origin.removeprefix("http") for origin in origins]
        headers = {
            # Always revalidated, so that an upgrade takes effect immediately.
            "cache-control": "no-cache",
            "content-security-policy": " ".join([_POLICY, *origins, *sockets]),
            "cross-origin-resource-policy": "same-origin",
            "vary": "accept-encoding",
        }
        content = file.plain
        if _accepts_gzip(request) and len(file.compressed) < len(content):
            content, headers["content-encoding"] = file.compressed, "gzip"
        kind = _TYPES.get(Path(name).suffix, "text/plain")
        return conditional_response(request, Response(content, headers=headers, media_type=kind))

    async def _file(self, name: str) -> _File | None:
        """Return a file; read and compress it only if it has changed."""
        try:
            path = own_package.current(self._folder / name)
            stat = path.stat()
            stamp, cached = (stat.st_mtime_ns, stat.st_size), self._files.get(name)
            if cached is None or cached.stamp != stamp:
                cached = self._files[name] = await asyncio.to_thread(_read, path, stamp)
        except OSError:
            return None
        return cached


def _read(path: Path, stamp: tuple[int, int]) -> _File:
    content = path.read_bytes()
    return _File(stamp, content, gzip.compress(content, mtime=0))


def _accepts_gzip(request: Request) -> bool:
    for part in request.headers.get("accept-encoding", "").lower().split(","):
        coding, _, weight = part.partition(";")
        if coding.strip() == "gzip":
            return not _ZERO_WEIGHT.fullmatch(weight.strip())
    return False

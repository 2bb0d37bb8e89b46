"""The API's self-description: `/` lists the routes, and `/api/v1/openapi.json` describes them."""

import asyncio
import inspect
from pathlib import Path
from typing import Any

from starlette.requests import Request
from starlette.responses import PlainTextResponse

from zlayer_native._bridge.documents import Document
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.routing import ApiRoute
from zlayer_native.api.security.auth import Scope
from zlayer_native.model.text.text_table import aligned
from zlayer_native.system.processes import own_package

PATH = Path(__file__).with_name("openapi.json")

_ABOUT = """\
This is the HTTP API of a zlayer server. A path with a scope needs a token that has it:

    curl -H "Authorization: Bearer $(cat DATA_DIR/admin.token)" URL

/api/v1/openapi.json describes every path with its parameters, body, answers and errors.
The dashboard is at /ui/; `zlayerd ui` signs you in.
"""


async def index(request: Request) -> PlainTextResponse:
    """List the routes as plain text."""
    routes = [route for route in request.app.routes if isinstance(route, ApiRoute)]
    rows = [("METHOD", "PATH", "SCOPE", "")]
    for route in sorted(routes, key=lambda route: route.path_format):
        summary = (inspect.getdoc(route.handler) or "").partition("\n")[0]
        rows.append((route.method, route.path_format, _scope_shown(route.needed), summary))
    return PlainTextResponse("\n".join([_ABOUT, *aligned(rows), ""]))


def _scope_shown(needed: Scope | None) -> str:
    if needed is None:
        return "-"
    # "none" would read as if the route needed no token.
    return "any" if needed is Scope.NONE else needed.name.lower()


async def openapi(request: Request) -> Json[dict[str, Any]]:
    """Get the OpenAPI document of this API."""
    return Json(Document(await asyncio.to_thread(own_package.current(PATH).read_bytes)))

"""Who asks: the name of the caller's API token, for the events that the request causes."""

from __future__ import annotations

from starlette.requests import Request

from zlayer_native.api.security.auth import ApiToken
from zlayer_native.model.generated.commands import By, Command

#: Bytes of a name that an event can have.
_BYTES_MAX = 128


def name(request: Request) -> str:
    """Return the name of the caller's token, as an event can have it."""
    token: ApiToken = request.scope["state"]["token"]
    printable = "".join(c if c.isprintable() else "?" for c in token.name) or "?"
    return printable.encode()[:_BYTES_MAX].decode(errors="ignore")


def by_caller(request: Request, command: Command) -> By:
    """Attribute a command to the caller."""
    return {"type": "by", "actor": name(request), "command": command}

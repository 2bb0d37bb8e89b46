"""The actor of a request: the name of the caller's API token, as events record it."""

from starlette.requests import Request

from zlayer_native.api.security.auth import ApiToken
from zlayer_native.model.generated.commands import By, Command

#: Maximum length of an actor's name in an event, in bytes.
_BYTES_MAX = 128


def name(request: Request) -> str:
    """Return the name of the caller's token, made printable and truncated for an event."""
    token: ApiToken = request.scope["state"]["token"]
    printable = "".join(c if c.isprintable() else "?" for c in token.name) or "?"
    return printable.encode()[:_BYTES_MAX].decode(errors="ignore")


def by_caller(request: Request, command: Command) -> By:
    """Attribute a command to the caller."""
    return {"type": "by", "actor": name(request), "command": command}

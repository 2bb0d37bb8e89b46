"""The grant that allows a request if the caller's API token lacks the route's scope."""

from collections.abc import Callable

from starlette.requests import Request

#: Names the grant that covers a request, such as `kv:r:app/a`.
NeededGrant = Callable[[Request], str]


def read_nodes(request: Request) -> str:
    """Return the grant for reading nodes."""
    return "nodes:read"


def read_services(request: Request) -> str:
    """Return the grant for reading the state of services."""
    return "services:read"


def read_events(request: Request) -> str:
    """Return the grant for reading events."""
    return "events:read"


def read_values(request: Request) -> str:
    """Return the grant for reading or watching the requested key prefix."""
    return f"kv:r:{request.query_params.get('prefix', '')}"


def write_values(request: Request) -> str:
    """Return the grant for deleting the requested key prefix."""
    return f"kv:rw:{request.query_params.get('prefix', '')}"


def read_value(request: Request) -> str:
    """Return the grant for reading the requested key."""
    return f"kv:r:{request.path_params['key']}"


def write_value(request: Request) -> str:
    """Return the grant for writing or deleting the requested key."""
    return f"kv:rw:{request.path_params['key']}"


def take_lock(request: Request) -> str:
    """Return the grant for acquiring, renewing or releasing the requested lock."""
    return grant_for_lock(request.path_params["lock"])


def grant_for_lock(name: str) -> str:
    """Return the grant for one lock. The names of elections start with `elect/`."""
    election = name.removeprefix("elect/")
    return f"lock:{name}" if election == name else f"elect:{election}"

"""Recognises a request that a server of the previous release does not know."""

import re

from zlayer_native.errors import ApiError

#: How a server refuses a path, or a method at a known path, that it does not serve.
_NO_ROUTE = ("there is nothing at this path", "this method is not allowed at this path")
#: How a server of 0.6.0 refuses a TTL or a page of values.
_NO_FIELD = re.compile(r"(ttls?_ms|after|limit): unknown (field|parameter);")


class OlderServer(ApiError):
    """The server runs an older release that does not support the request."""

    def __init__(self, lacking: str) -> None:
        super().__init__(
            f"the server is older than this command line: it does not know {lacking}",
            code="older_server",
            hint="upgrade the servers, or use the `zlayerd` that they run",
        )


def lacks_route(detail: str) -> bool:
    """Whether a problem's `detail` says that the server is too old for the request."""
    return detail in _NO_ROUTE or _NO_FIELD.match(detail) is not None

"""Follows the endpoints of a service, also across restarts of the servers."""

import time
from collections.abc import Iterator
from functools import partial
from typing import cast

from zlayer_native.client.following.read_backend import TransientErrors, is_transient
from zlayer_native.client.generated.paths import service_endpoints_path
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.event_stream import frames
from zlayer_native.errors import ApiError
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import EndpointsShown

#: Seconds before reconnecting; well below a typical `unready_first`.
_RETRY_SECS = 0.25


def follow_endpoints(api: Api, service: str, port: str | None) -> Iterator[EndpointsShown]:
    """Yield a service's endpoints, and again whenever they change.

    While no server answers, nothing is yielded: the last endpoints are the best guess.

    Raises:
        ApiError: the first request failed, or a later error is permanent.
    """
    previous = api.discovery_endpoints(service, port=port)
    yield previous
    port, trouble = previous["port"], TransientErrors(text.note)
    while True:
        try:
            with api.stream(service_endpoints_path(service), {"port": port or ""}) as response:
                for frame in frames(response.iter_bytes()):
                    endpoints = cast("EndpointsShown", frame.document)
                    if endpoints["items"] != previous["items"]:
                        previous = endpoints
                        yield previous
        except ApiError as error:
            if not is_transient(error):
                raise
        # A normal request fails over to a server with a leader, and reports an invalid port.
        current = None
        while current is None:
            time.sleep(_RETRY_SECS)
            current = trouble.attempt(partial(_get, api, service, {**previous, "port": port}))
        port = current["port"]
        if current["items"] != previous["items"]:
            previous = current
            yield previous


def _get(api: Api, service: str, last: EndpointsShown) -> EndpointsShown:
    """Get the document again. A service that was removed has no endpoints, and may come back."""
    try:
        return api.discovery_endpoints(service, port=last["port"])
    except ApiError as error:
        if error.code != "service_not_found":
            raise
        return {**last, "items": []}

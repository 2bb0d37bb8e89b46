"""The endpoints of a service whenever they change, also across restarts of the servers."""

from __future__ import annotations

import time
from collections.abc import Iterator
from functools import partial
from typing import Any

from zlayer_native.client.following.backend import Trouble, is_passing
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.event_stream import frames
from zlayer_native.errors import ApiError
from zlayer_native.model.text import text

#: Seconds until a stream that ended is opened again. Chosen: well below a usual `unready_first`.
_RETRY_SECS = 0.25


def follow_endpoints(api: Api, path: str, port: str | None) -> Iterator[dict[str, Any]]:
    """Yield the document at `path`, and again whenever its endpoints differ.

    While no server answers, nothing is yielded: the last endpoints are the best guess.

    Raises:
        ApiError: the first request failed, or the server refuses for good.
    """
    told = api.get(path, {"port": port or ""})
    yield told
    port, trouble = told["port"], Trouble(text.note)
    while True:
        try:
            with api.stream(path, {"port": port or ""}) as response:
                for frame in frames(response.iter_bytes()):
                    if frame.document["items"] != told["items"]:
                        told = frame.document
                        yield told
        except ApiError as error:
            if not is_passing(error):
                raise
        # A plain request finds a server that reaches the leader, and tells of a wrong port.
        found = None
        while found is None:
            time.sleep(_RETRY_SECS)
            found = trouble.attempt(partial(_get, api, path, {**told, "port": port}))
        port = found["port"]
        if found["items"] != told["items"]:
            told = found
            yield told


def _get(api: Api, path: str, last: dict[str, Any]) -> dict[str, Any]:
    """Get the document again. A service that was removed has no endpoints, and may come back."""
    try:
        return api.get(path, {"port": last["port"] or ""})
    except ApiError as error:
        if error.code != "service_not_found":
            raise
        return {**last, "items": []}

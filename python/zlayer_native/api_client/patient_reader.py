"""Reads that outlast an election, or a server that starts again."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from zlayer_native.api_client.client import Api, Query
from zlayer_native.api_client.connection import TIMEOUT_SECS
from zlayer_native.errors import ApiError
from zlayer_native.following.backend import is_passing
from zlayer_native.process import text

_Found = TypeVar("_Found")


class PatientReader:
    """Reads documents for a command that waits, while the server may be away.

    Why there is no answer is told once, on standard error, and that there is one again.
    """

    def __init__(self, api: Api) -> None:
        self._api = api
        #: Why the last read had no answer; empty if it had one.
        self.trouble = ""

    def get(
        self, path: str, query: Query | None = None, *, within: float | None = None
    ) -> dict[str, Any] | None:
        """Get a document; None while no server can answer.

        Args:
            path: path of the document.
            query: parameters.
            within: seconds until the end of the whole wait.

        Raises:
            ApiError: the server refuses for good.
        """
        # The command's own timeout may be that of a change, which is long.
        secs = TIMEOUT_SECS if within is None else min(within, TIMEOUT_SECS)
        return self.read(lambda: self._api.get(path, query, within=secs))

    def read(self, fetch: Callable[[], _Found]) -> _Found | None:
        """Call `fetch`, which asks the server; return as `get`."""
        try:
            found = fetch()
        except ApiError as error:
            if not is_passing(error):
                raise
            if not self.trouble:
                text.note(f"{error}; trying again")
            self.trouble = str(error)
            return None
        if self.trouble:
            text.note("the server answers again")
            self.trouble = ""
        return found

"""Tells the user of a drain which services wait for a node or a tunnel in their networks."""

import contextlib
import time

from zlayer_native.cli import output
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError

#: Seconds between two requests. Most drains end without any such wait.
_INTERVAL_SECS = 5.0


class NetworkWaits:
    """Prints the wait of each service once."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._due = time.monotonic() + _INTERVAL_SECS
        self._shown: set[str] = set()

    def show_new(self) -> None:
        """Print the new waits, if it is time to look. The drain goes on if they can't be read."""
        if time.monotonic() < self._due:
            return
        self._due = time.monotonic() + _INTERVAL_SECS
        with contextlib.suppress(ApiError):
            page = self._api.everywhere().services_index(
                all_projects=True, health=["updating", "degraded", "unknown"]
            )
            for service in page["items"]:
                name, verdict = service["name"], service.get("verdict")
                if verdict is None or name in self._shown:
                    continue
                if any(advice["verb"] == "service_resume" for advice in verdict.get("advice", ())):
                    self._shown.add(name)
                    output.note(f"{self._api.shown(name)}: {verdict['reason']}")

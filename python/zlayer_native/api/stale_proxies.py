"""Detects proxies that poll with an expired token, or whose file names no current server.

Such a Traefik keeps serving until the next update or restart. Its own health check must not fail,
because a restart would leave it with no routes at all. So the servers raise the alarm.
"""

import time

from starlette.types import Scope as AsgiScope

from zlayer_native.model.generated.admin import ClusterHealth

ROUTES_PATH = "/api/v1/discovery/traefik"
#: Seconds for which a rejected poll is remembered. Traefik backs off for up to 90 s, and rotates
#: through up to 7 servers.
_KEPT_SECS = 660.0
#: Seconds for which a successful poll with an outdated file is remembered.
_FILE_KEPT_SECS = 30.0
#: Maximum number of remembered addresses, so that the alarm fits on one line.
_PROXIES_MAX = 8


class StaleProxies:
    """Tracks the proxies whose last poll had an expired token or listed no current server."""

    def __init__(self) -> None:
        self._expired_tokens: dict[str, float] = {}
        self._stale_files: dict[str, float] = {}

    def note_file(self, host: str, *, is_stale: bool) -> None:
        """Record whether an ingress would find no server after a restart."""
        self._stale_files.pop(host, None)
        if is_stale:
            self._stale_files[host] = time.monotonic() + _FILE_KEPT_SECS
            self._stale_files = dict([*self._stale_files.items()][-_PROXIES_MAX:])

    def note(self, scope: AsgiScope, status: int, code: str) -> None:
        """Record a finished request. Unknown tokens are ignored, because anybody can send one."""
        is_expired = code == "api_token_expired"
        if scope["path"] == ROUTES_PATH and (is_expired or status == 200):
            host = (scope.get("client") or ("-",))[0]
            self._expired_tokens.pop(host, None)
            if is_expired:
                self._expired_tokens[host] = time.monotonic() + _KEPT_SECS
                self._expired_tokens = dict([*self._expired_tokens.items()][-_PROXIES_MAX:])

    def added_to(self, health: ClusterHealth) -> ClusterHealth:
        """Add alarms to `health` for proxies with an expired token or an outdated server list."""
        now = time.monotonic()
        if hosts := ", ".join(sorted(host for host, end in self._stale_files.items() if now < end)):
            health = with_alarm(
                health,
                f"the ingress at {hosts} would get no routes after a restart: all servers in its"
                " file have been replaced; print and apply it again",
            )
        if hosts := ", ".join(
            sorted(host for host, end in self._expired_tokens.items() if now < end)
        ):
            return with_alarm(
                health,
                f"the ingress at {hosts} has stale routes: its API token has expired; rotate that"
                " and update the ingress's secret",
            )
        return health


def with_alarm(health: ClusterHealth, alarm: str) -> ClusterHealth:
    """Add an alarm that only this server knows of to the cluster's health."""
    health["alarms"].append(alarm)
    health["verdict"] = {
        "health": "down" if health["verdict"]["health"] == "down" else "degraded",
        "reason": ", ".join(health["alarms"]),
        "alarm": True,
    }
    return health

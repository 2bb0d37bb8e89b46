"""Looks up a test cluster's daemons by name, and connects to any server that responds."""

from collections.abc import Callable
from typing import Any

from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import list_nodes
from zlayer_native.client.http.target import Secret, parse_address
from zlayer_native.errors import ApiError, ConfigError, CoreError, Unreachable
from zlayer_native.node.temporary.local_cluster import LocalCluster
from zlayer_native.node.temporary.local_daemons import Daemon, LocalServer
from zlayer_native.node.temporary.waiting import WaitTimeout, polls

#: Query parameters that make a read include every acknowledged change, even on a follower.
FRESH = {"consistency": "linearizable"}


class Daemons:
    """A started `LocalCluster` whose daemons may be down. Each wait is limited to `timeout`."""

    def __init__(self, local: LocalCluster, timeout: float) -> None:
        self.local = local
        self.timeout = timeout

    @property
    def all(self) -> dict[str, Daemon]:
        """The servers and workers."""
        return {**self.local.servers, **self.local.workers}

    def named(self, name: str, *, is_worker: bool = False) -> Daemon:
        """Return a server or worker, or raise `ConfigError`."""
        candidates, kind = (self.local.workers, "worker") if is_worker else (self.all, "daemon")
        if name not in candidates:
            raise ConfigError(
                f"there is no {kind} {name!r}; known names: {', '.join(candidates) or 'none'}"
            )
        return candidates[name]

    def answering(self) -> list[LocalServer]:
        """Return the servers that are neither down nor paused."""
        return [server for server in self.local.servers.values() if server.is_active]

    def has_majority(self) -> bool:
        """Whether enough servers answer to elect a leader."""
        return 2 * len(self.answering()) > len(self.local.servers)

    def majority(self) -> list[LocalServer]:
        """Return the servers that answer, or raise `CoreError` if they can't elect a leader."""
        if not self.has_majority():
            raise CoreError(
                f"there can be no leader with {len(self.answering())} of"
                f" {len(self.local.servers)} servers: restart() or resume() another one"
            )
        return self.answering()

    def any_server(self) -> LocalServer:
        """Return a server that answers.

        Raises:
            Unreachable: there is none.
        """
        if not (answering := self.answering()):
            raise Unreachable("every server is down or paused: restart() or resume() one")
        return answering[0]

    def api(self, timeout: float | None = None) -> Api:
        """Make a client of the API; raises as `any_server`."""
        server = self.any_server()
        secret = Secret(server.admin_token.read_text().strip(), str(server.admin_token))
        return Api([parse_address(server.url)], secret, timeout=timeout or self.timeout)

    def wait[Result](self, check: Callable[[], Result | None], what: str) -> Result:
        """Call `check` until its result is true, also through an election.

        Raises:
            TimeoutError: it takes too long.
        """
        last_error = ""
        for _ in polls(self.timeout):
            try:
                if result := check():
                    return result
                last_error = ""
            except ApiError as error:
                if not is_transient(error) or not self.answering():
                    raise
                last_error = f": {error}"
        raise WaitTimeout.after(self.timeout, what + last_error)

    def nodes(self) -> list[dict[str, Any]]:
        """Return the nodes as the API lists them."""
        with self.api() as api:
            page = list_nodes(api, fresh=True)
        return [{**node} for node in page["items"]]

    def incarnation(self, worker: str) -> int:
        """Return the number that identifies the worker process which the cluster last saw."""
        return next(
            (int(node["incarnation"]) for node in self.nodes() if node["name"] == worker), 0
        )

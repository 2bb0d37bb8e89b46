"""`TemporaryCluster`: what the fixture `zlayer_cluster` gives to a test."""

import contextlib
import itertools
import os
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from zlayer_native.client.generated.paths import LOCKS, SERVICES, lock_path
from zlayer_native.errors import ApiError, Closed, ConfigError
from zlayer_native.model.scalars.arguments import Duration, seconds
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.node.temporary.leftovers import end_guards
from zlayer_native.node.temporary.local_cluster import LocalCluster
from zlayer_native.node.temporary.settling import wait_leader, wait_settled
from zlayer_native.pytest_plugin.daemons import FRESH, Daemons
from zlayer_native.system.processes.child_process import ZLAYERD, plain_environment
lazy from zlayer_native import blocking
lazy from zlayer_native.library.client import Client
lazy from zlayer_native.model.services import Service
lazy from zlayer_native.model.views.services import ServiceView
lazy from zlayer_native.pytest_plugin import services
lazy from zlayer_native.pytest_plugin.services import last_output

SERVERS_MAX, WORKERS_MAX = 7, 50
#: Lease settings in seconds. They are short enough that a lost worker becomes Unreachable within
#: seconds, even after an election, and long enough that a busy worker does not.
_SHORT_LEASES = {
    "cluster.heartbeat_min_ttl": 2,
    "cluster.heartbeat_max_ttl": 7,
    "cluster.heartbeat_grace": 3,
    "cluster.failover_heartbeat_ttl": 10,
}
#: This election timeout is long enough that a busy machine causes no election. It delays an
#: election only if the leader is paused.
_CALM_ELECTIONS = {"cluster.election_timeout": 4}
_TEXT_LOGS = {"log.format": "text"}
_ALL_GRANTS = ("kv:rw:", "lock:", "elect:", "nodes:read", "services:read", "events:read")
#: Limits for the report of a failed test: lines per log, services, and seconds per request.
_LOG_LINES, _LOG_SERVICES, _LOG_SECS = 100, 20, 20.0


class TemporaryCluster:
    """Real servers and workers on loopback, for the length of a `with` block.

    The servers are named `server`, `server-2` and so on. The block begins once the cluster has
    settled, as `settle` describes. Methods block until their effect has happened, and raise
    `TimeoutError` if that takes longer than `timeout`.

    Args:
        servers: number of servers.
        workers: number of workers to start with, named `worker-1` and so on.
        settings: configuration of the servers by dotted key, as for `zlayerd server --set`.
        timeout: limit of each wait.

    Raises:
        ConfigError: an argument can't be used.
        CoreError: on entering the block, a daemon did not start; the message has its last lines.
    """

    def __init__(
        self,
        *,
        servers: int = 1,
        workers: int = 0,
        settings: Mapping[str, object] | None = None,
        timeout: Duration = 60.0,
    ) -> None:
        _check_count("servers", servers, 1, SERVERS_MAX)
        _check_count("workers", workers, 0, WORKERS_MAX)
        timeout = seconds(timeout, "timeout")
        if not 0 < timeout <= 3600:
            raise ConfigError(f"timeout: expected seconds above 0 and up to 3600, got {timeout:g}")
        if not isinstance(settings, Mapping | None):
            raise ConfigError(f"settings: expected values by dotted key, got {settings!r}")
        self._servers = servers
        self._workers = workers
        self._timeout = timeout
        settings = settings or {}
        # The four lease settings constrain each other, so none of the defaults is used if a test
        # sets any of them.
        leases = _SHORT_LEASES if _SHORT_LEASES.keys().isdisjoint(settings) else {}
        elections = _CALM_ELECTIONS if servers > 1 else {}
        self._settings = {**_TEXT_LOGS, **leases, **elections, **settings}
        self._running: Daemons | None = None
        self._clients: dict[tuple[str, ...], dict[str, Any]] = {}
        self._numbers = itertools.count(1)
        self._lock = threading.RLock()

    def __enter__(self) -> Self:
        if self._running is not None:
            raise ConfigError("this cluster is already running")
        local = LocalCluster(self._settings, servers=self._servers, start_secs=self._timeout)
        self._running = Daemons(local.__enter__(), self._timeout)
        try:
            self._settle(*(self._start_worker(None, {}, {}) for _ in range(self._workers)))
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        daemons, self._running = self._running, None
        self._clients.clear()
        if daemons is not None:
            # Nothing is kept, so there is no need to stop gracefully.
            for daemon in daemons.all.values():
                daemon.kill()
            daemons.local.close()

    def __repr__(self) -> str:
        names = "not running" if self._running is None else ", ".join(self._running.all)
        return f"<TemporaryCluster: {names}>"

    @property
    def _daemons(self) -> Daemons:
        if self._running is None:
            raise Closed("the cluster is not running: use it within its test or `with` block")
        return self._running

    @property
    def folder(self) -> Path:
        """The folder with each daemon's data (`NAME/`) and log (`NAME.log`)."""
        return self._daemons.local.folder

    @property
    def workers(self) -> list[str]:
        """Names of the workers that were added, also of those that are down."""
        return list(self._daemons.local.workers)

    @property
    def env(self) -> dict[str, str]:
        """`ZLAYER_ADDR` and `ZLAYER_TOKEN_FILE` of a server that answers, with the admin secret."""
        server = self._daemons.any_server()
        return {"ZLAYER_ADDR": server.url, "ZLAYER_TOKEN_FILE": str(server.admin_token)}

    def settle(self) -> None:
        """Wait until the cluster has settled, for example after a fault.

        All servers that are neither down nor paused then vote and agree on a leader. Each has the
        highest feature level, unless that is held, and shows every worker that is neither down
        nor paused as Ready, with its inventory.

        Raises:
            CoreError: half the servers are down, or a daemon ends meanwhile.
        """
        self._settle(*(name for name in self.workers if self._daemons.named(name).is_active))

    def _settle(self, *workers: str) -> None:
        daemons = self._daemons
        awaited = [daemons.local.workers[name] for name in workers]
        wait_settled(daemons.majority(), awaited, self._timeout)

    # --- Clients ----------------------------------------------------------------------------------

    def client(self, *, grants: Sequence[str] = _ALL_GRANTS) -> blocking.Client:
        """Return a new client, to be used in a `with` block. By default it has all grants."""
        return blocking.Client(**self.client_options(grants=grants))

    def async_client(self, *, grants: Sequence[str] = _ALL_GRANTS) -> Client:
        """Return a new client for `async with`; otherwise as `client`."""
        return Client(**self.client_options(grants=grants))

    def client_options(self, *, grants: Sequence[str] = _ALL_GRANTS) -> dict[str, Any]:
        """Return the arguments for a `zl.Client` that the code under test makes, as JSON data.

        Clients with the same grants share an identity, as the processes of one machine do.
        """
        if isinstance(grants, str):
            raise ConfigError(f"grants: expected a list such as [{grants!r}], got a string")
        with self._lock:
            if (key := tuple(sorted(grants))) not in self._clients:
                self._clients[key] = self._options("client", grants=key)
            return {**self._clients[key], "servers": self._daemons.local.worker_ports()}

    def worker_options(self, *, grants: Sequence[str] = _ALL_GRANTS) -> dict[str, Any]:
        """Return the arguments for one `zl.Worker` that the code under test makes, as JSON data."""
        return self._options("worker", grants=grants)

    def _options(self, role: str, **token: object) -> dict[str, Any]:
        local = self._daemons.local
        name = f"_{role}-{next(self._numbers)}"
        with self._daemons.api() as api:
            line = api.post("/api/v1/cluster/tokens", {"role": role, **token})["token"]
        return {
            "servers": local.worker_ports(),
            "token_file": str(local.write_token(name, line)),
            "data_dir": str(local.folder / name),
        }

    # --- Workers and services ---------------------------------------------------------------------

    def add_worker(
        self,
        name: str | None = None,
        *,
        labels: Mapping[str, str] | None = None,
        settings: Mapping[str, object] | None = None,
    ) -> str:
        """Start a worker daemon, wait until it is Ready with its inventory, and return its name.

        Args:
            name: its name; by default `worker-1`, `worker-2` and so on.
            labels: its labels.
            settings: its configuration by dotted key, as for `zlayerd worker --set`.

        Raises:
            ConfigError: the name is taken or malformed, or there are too many workers.
            ApiError: a label is malformed.
            CoreError: the worker has ended; the message has its last lines.
        """
        name = self._start_worker(name, labels or {}, settings or {})
        self._settle(name)
        return name

    def _start_worker(
        self, name: str | None, labels: Mapping[str, str], settings: Mapping[str, object]
    ) -> str:
        daemons = self._daemons
        with self._lock:
            _check_count("workers", len(self.workers) + 1, 0, WORKERS_MAX)
            if name is None:
                numbered = (f"worker-{number}" for number in itertools.count(1))
                name = next(candidate for candidate in numbered if candidate not in daemons.all)
            if not is_name(name):
                raise ConfigError(f"worker {name!r}: a name must be {NAME_EXPECTED}")
            if name in daemons.all or (self.folder / name).exists():
                raise ConfigError(
                    f"worker {name!r}: the name is taken; use restart() to start that worker again"
                )
            token = self._options("worker", labels=dict(labels))["token_file"]
            daemons.local.start_worker(name, Path(token), {**_TEXT_LOGS, **settings})
        return name

    def apply(
        self,
        service: Service | Mapping[str, Any] | str | os.PathLike[str],
        *,
        wait: bool = True,
        vars: Mapping[str, str | float | bool] | None = None,
        var_files: Sequence[str | os.PathLike[str]] = (),
        accept_volumes: Sequence[str] = (),
    ) -> ServiceView | Any:
        """Create or update a service, upload its artifact, wait for its rollout, and return it.

        Args:
            service: a `Service`, its equivalent as plain data, or the path of a service file or a
                folder of them. Several services are applied in order, and the last is returned.
                With jobs, `needs` or volumes, files are applied as by `zlayerd apply`; if there are
                only jobs, the last one's `JobView` is returned.
            wait: whether to wait until every replica is ready, and every job has succeeded.
            vars: values of the files' `vars`.
            var_files: files with such values.
            accept_volumes: names of volumes that may start empty after a rename, or get the data
                of another service.

        Raises:
            ConfigError: the declaration can't be used.
            ApiError: the cluster refused it.
            RolloutFailed: the update was rolled back, or is held.
            JobFailed: a run failed or was cancelled.
            RolloutTimeout: it takes too long, or there is no worker.
        """
        if not isinstance(service, str | os.PathLike):
            if vars or var_files:
                raise TypeError("vars and var_files need the path of a file or folder")
        elif vars or var_files or services.is_application(service):
            return services.deploy(
                self._daemons,
                service,
                wait=wait,
                vars=vars,
                var_files=var_files,
                accept_volumes=accept_volumes,
            )
        return services.apply(self._daemons, service, wait=wait, accept_volumes=accept_volumes)

    def service(self, name: str, *, wait: bool = True) -> ServiceView:
        """Return a service; waits and raises as `apply`, or raises `ServiceNotFound`."""
        return services.get_service(self._daemons, name, wait=wait)

    def zlayerd(self, *args: str, input: str = "") -> str:
        """Run a command such as `zlayerd("service", "scale", "web=3")`; return what it prints.

        Raises:
            subprocess.CalledProcessError: it failed; a note has its error output.
            subprocess.TimeoutExpired: it takes too long.
        """
        try:
            return subprocess.run(  # noqa: S603 - our own program
                [*ZLAYERD, *args],
                input=input,
                env=plain_environment() | self.env,
                capture_output=True,
                text=True,
                timeout=self._timeout,
                check=True,
            ).stdout
        except subprocess.CalledProcessError as error:
            error.add_note(error.stderr)
            raise

    # --- Faults -----------------------------------------------------------------------------------

    def leader(self) -> str:
        """Return the name of the leader; raises `CoreError` while half the servers are down."""
        return wait_leader(self._daemons.majority(), self._timeout).name

    def kill_leader(self) -> str:
        """Kill the leader and return its name. If a majority is left, wait for its successor."""
        name = self.leader()
        self.kill(name)
        return name

    def lose_worker(self, name: str) -> None:
        """Kill a worker and its replicas, as a power cut does; wait until it is Unreachable."""
        daemons = self._daemons
        worker = daemons.named(name, is_worker=True)
        worker.kill()
        end_guards([worker.data])

        def is_unreachable() -> bool:
            return any(n["name"] == name and n["state"] == "Unreachable" for n in daemons.nodes())

        if daemons.has_majority():
            daemons.wait(is_unreachable, f"{name} to be Unreachable")

    def revoke_lock(self, name: str) -> int:
        """Take a lock from its holder, who finds out at its next renewal; return its fence.

        Waits until somebody holds it. The lock of an election is `elect/NAME`.
        """

        def holding() -> int | None:
            with self._daemons.api() as api:
                held = api.get(LOCKS, FRESH)["items"]
            return next((int(lock["fence"]) for lock in held if lock["name"] == name), None)

        fence = self._daemons.wait(holding, f"somebody to hold the lock {name!r}")
        with self._daemons.api() as api:
            api.delete(lock_path(name), {"fence": fence})
        return fence

    def kill(self, name: str) -> None:
        """Kill a server, or the daemon of a worker, whose replicas keep running."""
        self._daemons.named(name).kill()
        self._wait_leader()

    def restart(self, name: str) -> None:
        """Start a server or worker again with its data; one that still runs is killed first."""
        daemons = self._daemons
        daemon = daemons.named(name)
        worker = daemons.local.workers.get(name)
        daemon.kill()
        if worker is not None and daemons.has_majority():
            worker.former = daemons.incarnation(name)
        daemons.local.run(daemon)
        if worker is None:
            daemons.local.servers[name].wait_answering(self._timeout)
        if daemons.has_majority():
            self._settle(*([] if worker is None else [name]))

    def pause(self, name: str) -> None:
        """Freeze a server or a worker's daemon; its connections stay open."""
        self._daemons.named(name).pause()
        self._wait_leader()

    def resume(self, name: str) -> None:
        """Let a paused server or worker continue."""
        self._daemons.named(name).resume()
        self._wait_leader()

    def _wait_leader(self) -> None:
        if self._daemons.has_majority():
            self.leader()

    def logs(self) -> dict[str, str]:
        """Return the last 100 log lines of each daemon and service.

        The keys are the daemons' names, and `service NAME` for each service.
        """
        if (daemons := self._running) is None:
            return {}
        logs = {}
        # A report must not fail because the cluster did.
        for name, daemon in daemons.all.items():
            with contextlib.suppress(OSError):
                logs[name] = daemon.log_tail(_LOG_LINES)
        with contextlib.suppress(ApiError, OSError):
            if daemons.has_majority():
                with daemons.api(timeout=_LOG_SECS) as api:
                    for service in api.get(SERVICES, {"limit": _LOG_SERVICES})["items"]:
                        logs[f"service {service['name']}"] = last_output(
                            api, service["name"], _LOG_LINES
                        )
        return logs


def _check_count(what: str, count: object, minimum: int, maximum: int) -> None:
    if type(count) is not int or not minimum <= count <= maximum:
        raise ConfigError(
            f"{what}: expected {minimum} to {maximum} in a test cluster, got {count!r}"
        )

"""A server or worker on this machine: starting, killing and pausing it, and querying a server."""

import contextlib
import os
import signal
import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import psutil

from zlayer_native.client.http.dialling import Dialler
from zlayer_native.client.http.target import Address
from zlayer_native.client.http.transport import Transport, TransportError
from zlayer_native.errors import ConfigError, CoreError
from zlayer_native.node.temporary.waiting import wait_until
from zlayer_native.system.processes.child_process import ChildProcess, LoggedProcess

#: Seconds for a signal to take effect, also on a busy machine.
_SIGNAL_SECS = 30.0
#: Timeout of a `/health` request in seconds, after which the process is checked again.
_HEALTH_SECS = 2.0
#: Default timeout of other requests in seconds.
_REQUEST_SECS = 60.0


class RequestFailed(CoreError):
    """A server did not answer a request, or refused it. The message begins with the URL."""


class Daemon:
    """A `zlayerd` with a data directory and a log, which can be started any number of times."""

    def __init__(self, name: str, data: Path, log: Path) -> None:
        self.name = name
        self.data = data
        self.log = log
        #: The subcommand and arguments for its next start.
        self.args: list[str] = []
        #: Its latest process.
        self.process: LoggedProcess | None = None

    def start(self, spawn: Callable[[Sequence[str], Path], LoggedProcess] = ChildProcess) -> None:
        """Start the process by calling `spawn` with the arguments and the log; do not wait."""
        self.log.touch(mode=0o600)
        self.process = spawn(self.args, self.log)

    @property
    def _started(self) -> LoggedProcess:
        if self.process is None:
            raise CoreError(f"{self.name} has not been started")
        return self.process

    @property
    def pid(self) -> int:
        """Id of its latest process."""
        return self._started.pid

    @property
    def is_up(self) -> bool:
        """Whether the daemon's process exists. It may be paused."""
        return self.process is not None and self.process.is_running

    @property
    def is_active(self) -> bool:
        """Whether it is up and not paused."""
        with contextlib.suppress(psutil.NoSuchProcess):
            return self.is_up and psutil.Process(self.pid).status() != psutil.STATUS_STOPPED
        return False

    def log_tail(self, lines: int = 5) -> str:
        """Return the last lines of its log."""
        return self._started.log_tail(lines)

    def check_up(self) -> None:
        """Raise `CoreError`, with the last lines of the log, if the process has exited."""
        if not self.is_up:
            raise CoreError(f"{self.name} exited:\n{self.log_tail()}")

    def signal(self, number: int) -> None:
        """Send a signal, unless the process has exited."""
        self._started.signal(number)

    def kill(self) -> None:
        """Kill the process, and the helpers in its process group. A guard is not among them."""
        if self.is_up:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)
        self._started.kill()

    def pause(self) -> None:
        """Freeze the process with SIGSTOP; raises `ConfigError` if it is down."""
        if not self.is_up:
            raise ConfigError(
                f"{self.name} can't be paused, because it is down: restart() it first"
            )
        self.signal(signal.SIGSTOP)
        wait_until(lambda: not self.is_active, _SIGNAL_SECS, f"{self.name} to be paused")

    def resume(self) -> None:
        """Resume the process after `pause`."""
        self.signal(signal.SIGCONT)


class LocalWorker(Daemon):
    """A worker with the data directory `folder/NAME` and the log `folder/NAME.log`.

    Args:
        folder: the folder of its cluster.
        name: its name.
        servers: the `host:port` for workers of each server that it dials.
        token: file with its token; it needs none once it has enrolled.
        more: further arguments of `zlayerd worker`.
    """

    def __init__(
        self,
        folder: Path,
        name: str,
        servers: Iterable[str],
        token: Path | None,
        more: Iterable[str] = (),
    ) -> None:
        super().__init__(name, folder / name, folder / f"{name}.log")
        self.args = ["worker", "--data-dir", str(self.data), "--name", name]
        self.args += [word for address in servers for word in ("--server", address)]
        self.args += more
        if token is not None:
            self.args += ["--token-file", str(token)]
        #: A worker that runs no services has no inventory.
        self.runs_services = True
        #: Incarnation of an earlier process, whose node may still be shown as Ready.
        self.former = 0

    def is_settled(self, nodes: Iterable[dict[str, Any]]) -> bool:
        """Whether `nodes` lists this worker's current process as ready, with its inventory."""
        return any(
            node["state"] in ("Ready", "Draining")
            and int(node["incarnation"]) not in (0, self.former)
            and (node["inventory"] or not self.runs_services)
            for node in nodes
            if node["name"] == self.name
        )


class LocalServer(Daemon):
    """A server, and its HTTP API as the local operator sees it.

    `http`, `workers` and `raft` are the `host:port` of its three ports.
    """

    def __init__(self, name: str, data: Path, log: Path, addresses: Iterable[str]) -> None:
        super().__init__(name, data, log)
        self.http, self.workers, self.raft = addresses

    def flags(self, *more: str) -> list[str]:
        """Return the arguments that start it without a configuration file."""
        ports = ["--http", self.http, "--workers", self.workers, "--raft", self.raft]
        return ["server", "--data-dir", str(self.data), *ports, *more]

    @property
    def url(self) -> str:
        """URL of its API."""
        return f"http://{self.http}"

    @property
    def admin_token(self) -> Path:
        """File with the local operator's API secret."""
        return self.data / "admin.token"

    def call_api(
        self,
        method: str,
        path: str,
        query: Mapping[str, Any] | None = None,
        body: Mapping[str, Any] | None = None,
        timeout: float = _REQUEST_SECS,
    ) -> bytes:
        """Send a request with the secret that the server has now; raises `RequestFailed`."""
        headers = {"Authorization": f"Bearer {self.admin_token.read_text().strip()}"}
        return self.send(method, path, params=query, body=body, headers=headers, timeout=timeout)

    def send(self, method: str, path: str, **options: Any) -> bytes:
        """Return the body of a response; raises `RequestFailed`. Takes `Transport`'s options."""
        address, tls = Address(self.url, is_loopback=True), None
        if address.is_tls:  # The server is this process's own child, so it is not verified.
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        try:
            with (
                contextlib.closing(Transport(Dialler(address, tls), {})) as transport,
                transport.request(method, path, **options) as response,
            ):
                content = b"".join(response.iter_bytes())
        except TransportError as error:
            raise RequestFailed(f"{self.url}{path}: {error}") from error
        if not response.is_success:
            reason = content.decode(errors="replace")
            raise RequestFailed(f"{self.url}{path}: status {response.status_code}: {reason}")
        return content

    def answers(self) -> bool:
        """Whether its API answers; raises as `check_up`."""
        self.check_up()
        with contextlib.suppress(RequestFailed):
            self.send("GET", "/health", timeout=_HEALTH_SECS)
            return True
        return False

    def wait_answering(self, timeout: float) -> None:
        """Wait until its API answers, with a leader or without; raises as `check_up`."""
        wait_until(self.answers, timeout, f"{self.name} to answer")

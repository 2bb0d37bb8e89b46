"""What each program's own clients see, and what it writes when it stops."""

import contextlib
import http.client
import itertools
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager
from typing import ClassVar

import httpx
from celery import Celery
from redis import Redis

from tests.harness import eventually
from tests.programs.fleet import WITHIN, Fleet, Replica


class Program:
    """A program of `examples/services`, by the name of its file."""

    name: ClassVar[str]
    #: Debian's package of each command that it needs.
    commands: ClassVar[dict[str, str]] = {}
    user: ClassVar[str | None] = None
    #: Variables that the test adds to the file's.
    env: ClassVar[dict[str, str]] = {}
    #: Its data is on its node, so a drain has to move that too.
    has_volume = False
    #: What it writes when it gets its stop signal, and at the end of a clean shutdown.
    stopping: ClassVar[str]
    stopped: ClassVar[str]

    def __init__(self, fleet: Fleet, cleanup: contextlib.ExitStack) -> None:
        self.fleet = fleet
        self.cleanup = cleanup
        self.numbers = itertools.count(1)

    def check(self, replica: Replica) -> str:
        """Uses a replica as a client does; returns a text that is now due in its log."""
        raise NotImplementedError

    def busy(self, replica: Replica) -> AbstractContextManager[None]:
        """Keeps a client's work open for the time of the block, then checks how it ended."""
        raise NotImplementedError


def _connect(replica: Replica) -> contextlib.closing[http.client.HTTPConnection]:
    port = replica["ports"]["http"]
    return contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=WITHIN))


def _get(replica: Replica, path: str) -> str:
    address = f"http://127.0.0.1:{replica['ports']['http']}{path}"
    return httpx.get(address, timeout=WITHIN, verify=False).raise_for_status().text


class Nginx(Program):
    name = "nginx"
    commands: ClassVar = {"nginx": "nginx"}
    user = "www-data"
    stopping = "gracefully shutting down"
    stopped = "exited with code 0"
    #: More than the buffers of a socket hold.
    _DOWNLOAD_BYTES = 64 << 20

    def check(self, replica):
        path = f"/?visit={next(self.numbers)}"
        assert "Welcome to the shop." in _get(replica, path)
        return f'"GET {path} HTTP/1.1" 200'

    @contextlib.contextmanager
    def busy(self, replica) -> Iterator[None]:
        with (self.fleet.srv / "site" / "html" / "large").open("ab") as large:
            large.truncate(self._DOWNLOAD_BYTES)
        with _connect(replica) as connection:
            connection.request("GET", "/large")
            download = connection.getresponse()
            yield
            assert len(download.read()) == self._DOWNLOAD_BYTES


class Gunicorn(Program):
    name = "gunicorn"
    # On a busy machine a request is held for longer than gunicorn allows by default.
    env: ClassVar = {"GUNICORN_CMD_ARGS": "--timeout 0 --no-control-socket"}
    stopping = "Handling signal: term"
    stopped = "Shutting down: Master"

    def check(self, replica):
        assert _get(replica, "/") == f"version {replica['version']}\n"
        return f"Listening at: http://127.0.0.1:{replica['ports']['http']}"

    @contextlib.contextmanager
    def busy(self, replica) -> Iterator[None]:
        with _connect(replica) as connection:
            connection.request("POST", "/", headers={"Content-Length": "6"})
            upload = connection.sock.dup()  # The response closes the connection's own socket.
            with upload, connection.getresponse() as response:
                assert response.readline() == f"version {replica['version']}\n".encode()
                yield
                upload.sendall(b"upload")
                assert response.read() == b"upload"


class RedisServer(Program):
    name = "redis"
    commands: ClassVar = {"redis-server": "redis-server", "redis-cli": "redis-tools"}
    has_volume = True
    stopping = "Received SIGTERM"
    stopped = "Redis is now ready to exit"

    def _client(self) -> Redis:
        return Redis("127.0.0.1", self.fleet.ports[6379], socket_timeout=WITHIN)

    def check(self, replica):
        with self._client() as store:
            assert store.incr("visits") == next(self.numbers), "it has all earlier writes"
        return "Ready to accept connections"

    @contextlib.contextmanager
    def busy(self, replica) -> Iterator[None]:
        # Redis writes this to disk only when it is stopped; the next check reads it.
        with self._client() as store:
            assert store.incr("visits") == next(self.numbers)
            yield


class Postgres(Program):
    name = "postgres"
    commands: ClassVar = {"postgres": "postgresql", "psql": "postgresql-client"}
    user = "postgres"
    has_volume = True
    stopping = "received fast shutdown request"
    stopped = "database system is shut down"

    def _psql(self) -> subprocess.Popen[str]:
        port = str(self.fleet.ports[5432])
        command = ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", "/tmp", "-p", port]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        return subprocess.Popen(command, user=self.user, cwd="/", text=True, **pipes)

    def check(self, replica):
        with self._psql() as psql:
            count, errors = psql.communicate(
                "create table if not exists visits (); insert into visits default values;"
                "select count(*) from visits;"
            )
        assert count == f"{next(self.numbers)}\n", f"it has each committed row, no other: {errors}"
        return "database system is ready to accept connections"

    @contextlib.contextmanager
    def busy(self, replica) -> Iterator[None]:
        # An open transaction must neither hold up the shutdown nor be committed.
        with self._psql() as psql:
            psql.stdin.write("begin; insert into visits default values returning 'open';\n")
            psql.stdin.flush()
            assert psql.stdout.readline() == "open\n"
            yield


class CeleryWorker(Program):
    name = "celery"
    commands: ClassVar = {"redis-server": "redis-server"}
    stopping = "Warm shutdown"
    stopped = "succeeded in"

    def __init__(self, fleet, cleanup) -> None:
        super().__init__(fleet, cleanup)
        port = fleet.ports[6379]
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
        broker = subprocess.Popen(command, cwd=fleet.cluster.root, stdout=subprocess.PIPE)
        cleanup.enter_context(broker)
        cleanup.callback(broker.kill)
        assert any(b"Ready to accept connections" in line for line in broker.stdout)
        store = Redis("127.0.0.1", port, socket_timeout=WITHIN, decode_responses=True)
        self._store = cleanup.enter_context(store)
        app = Celery(broker=f"redis://127.0.0.1:{port}", set_as_current=False)
        self._app = cleanup.enter_context(app)

    def check(self, replica):
        with self.busy(replica):
            return f"shop-{replica['fence']}@"

    @contextlib.contextmanager
    def busy(self, replica) -> Iterator[None]:
        order = str(next(self.numbers))

        def wait_steps(*steps: str) -> None:
            wanted = [f"{step} by {replica['fence']}" for step in steps]
            eventually(
                lambda: self._store.lrange(f"steps:{order}", 0, -1) == wanted,
                within=WITHIN,
                what=f"order {order} is {wanted}",
            )

        self._app.send_task("shop.ship", [order])
        wait_steps("begun")
        yield
        self._store.rpush(f"paid:{order}", "yes")
        wait_steps("begun", "shipped")

"""Three servers, ours or etcd's, and the client programs that drive them from other processes."""

import base64
import contextlib
import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Any, Literal, Protocol, Self

import httpx
import psutil

from benches.peers.certs import make_certs
from benches.peers.etcd_releases import CLIENT
from benches.peers.raft_etcd import EtcdTrio
from tests.cluster.support.servers import Servers, servers
from zlayer_native.bench.stats import quantile
from zlayer_native.errors import LoadError

HERE = Path(__file__).resolve().parent
#: What our client may do.
GRANTS = ("--allow", "kv:rw:bench/", "--allow", "lock:bench")
#: Identities of client programs at most: those of a storm have one each.
IDENTITIES = 64


#: The servers that a client is told of.
At = Literal["leader", "follower", "all"]


def _driven[Server](all_servers: Sequence[Server], leader: Server, at: At) -> Sequence[Server]:
    follower = [server for server in all_servers if server is not leader][:1]
    return {"leader": [leader], "follower": follower, "all": all_servers}[at]


class Program:
    """A client program: it goes on when it is told to, and answers with lines of JSON."""

    def __init__(self, command: Sequence[str], folder: Path) -> None:
        self._errors = folder / "client.log"
        with self._errors.open("ab") as errors:
            self.process = subprocess.Popen(
                command,
                cwd=folder,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
            )

    def tell(self) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write("\n")
        self.process.stdin.flush()

    def hear(self) -> Any:
        """Return the next answer.

        Raises:
            LoadError: the program ended.
        """
        assert self.process.stdout is not None
        if line := self.process.stdout.readline():
            return json.loads(line)
        raise LoadError(f"the client ended: {self._errors.read_text()[-2000:]}")

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.process.kill()
        with contextlib.suppress(BrokenPipeError):
            self.process.communicate()


class Store(Protocol):
    """Three servers, driven at their leader, at a follower, or at all of them."""

    def client(self, what: str, *words: object) -> Program:
        """Start a client program; what it can do is in `zlayer_client.py`."""

    def waiting(self, name: str) -> int:
        """Return how many wait for a lock that is held."""

    def cpu_seconds(self) -> float:
        """Return what the servers have used so far."""

    def kill_leader(self) -> int:
        """Kill the leader, and start it again once another one leads.

        Returns:
            When it was killed, as `time.monotonic_ns()` has it.
        """


class Ours:
    def __init__(self, running: Servers, folder: Path, *, at: At) -> None:
        self._folder = folder
        self._running = running
        self._leader = running.leader()
        driven = _driven(running.all, self._leader, at)
        self._addresses = ",".join(server.workers for server in driven)
        token = running.token("--role", "client", *GRANTS, uses=IDENTITIES)
        token.rename(folder / "token")

    def client(self, what: str, *words: object) -> Program:
        command = [sys.executable, str(HERE / "zlayer_client.py"), what, self._addresses]
        return Program([*command, *map(str, words)], self._folder)

    def waiting(self, name: str) -> int:
        locks = self._leader.get("/api/v1/locks")["items"]
        return sum(len(lock.get("waiters", [])) for lock in locks if lock["name"] == name)

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, [process.pid for process in self._running.processes]))

    def kill_leader(self) -> int:
        leader = self._running.leader()
        killed_ns = time.monotonic_ns()
        leader.kill()
        self._running.leader()
        self._running.restart(leader)
        return killed_ns


class Etcd:
    def __init__(self, trio: EtcdTrio, folder: Path, requests: httpx.Client, *, at: At) -> None:
        self._requests = requests
        self._folder = folder
        self._trio = trio
        leader = trio.wait_leader()
        self._leader = leader.address
        addresses = {server: server.address for server in trio.servers}
        if trio.secured:
            secured = zip(trio.servers, trio.secured, strict=True)
            addresses = {server: f"https://{address}" for server, address in secured}
        driven = _driven(trio.servers, leader, at)
        self._addresses = ",".join(addresses[server] for server in driven)

    def client(self, what: str, *words: object) -> Program:
        command = [str(CLIENT), what, self._addresses, *map(str, words)]
        return Program(command, self._folder)

    def waiting(self, name: str) -> int:
        first, end = (base64.b64encode(f"{name}{last}".encode()).decode() for last in "/0")
        wanted = {"key": first, "range_end": end, "count_only": True}
        answer = self._requests.post(f"http://{self._leader}/v3/kv/range", json=wanted)
        # The holder has a key, too.
        return int(answer.json().get("count", 1)) - 1

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(server.process.pid) for server in self._trio.servers)

    def kill_leader(self) -> int:
        return self._trio.kill_leader()


def cpu_seconds(pid: int) -> float:
    used = psutil.Process(pid).cpu_times()
    return used.user + used.system


@contextlib.contextmanager
def our_store(folder: Path, *, at: At = "leader") -> Iterator[Store]:
    """Three of our servers, whose clients know those that `at` says."""
    with servers(folder, real_times=True) as running:
        yield Ours(running, folder, at=at)


@contextlib.contextmanager
def etcd_store(
    program: Path, folder: Path, *, tls: bool = False, at: At = "leader"
) -> Iterator[Store]:
    """The same with etcd at its defaults, driven by its own client.

    Args:
        program: etcd's server.
        tls: among the servers, and between them and clients.
    """
    # The client looks for its certificate in the folder.
    certs = make_certs(folder) if tls else None
    with (
        EtcdTrio(program, folder, certs=certs) as trio,
        # The loopback needs no proxy.
        httpx.Client(trust_env=False) as requests,
    ):
        yield Etcd(trio, folder, requests, at=at)


def etcd_stores(found: Mapping[str, Path]) -> dict[str, Callable[..., Any]]:
    """Return `etcd_store` for each release, and for the newest one with TLS first of all."""
    stores: dict[str, Callable[..., Any]] = {}
    for name, program in found.items():
        if not stores:
            stores[f"{name} TLS"] = partial(etcd_store, program, tls=True)
        stores[name] = partial(etcd_store, program)
    return stores


def commits(store: Store, in_flight: int, value_bytes: int, secs: int) -> dict[str, float]:
    """Put values from another process for a while."""
    with store.client("commits", in_flight, value_bytes, secs) as client:
        client.hear()
        servers, own = store.cpu_seconds(), cpu_seconds(client.process.pid)
        client.tell()
        took = client.hear()
        servers, own = store.cpu_seconds() - servers, cpu_seconds(client.process.pid) - own
        client.tell()
        times = sorted(client.hear())
    return {
        "commits_per_second": round(len(times) / took),
        "p50_ms": quantile(times, 0.5) / 1000,
        "p99_ms": quantile(times, 0.99) / 1000,
        "server_cpu_s_per_1000": round(servers * 1000 / len(times), 4),
        "client_cpu_s_per_1000": round(own * 1000 / len(times), 4),
    }

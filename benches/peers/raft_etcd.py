"""Three etcd servers on loopback, at their defaults unless told otherwise: puts, and leader kills.

Clients and servers talk without TLS, which is the cheaper way for etcd, unless certificates are
given. Puts are sent by `benches/peer-load` (Rust, tonic) to the leader's client port, which
is without TLS in any case.
"""

import contextlib
import resource
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import httpx

from benches.peers.certs import PeerCerts
from benches.peers.peer_load import run_peer_load
from benches.peers.waiting import WAIT_SECS, wait
from zlayer_native.node.temporary.free_ports import free_ports

#: Number of commits that shows that writes succeed before a kill.
FLOWING = 50


class EtcdServer:
    def __init__(self, name: str, command: list[str], client_port: int, folder: Path) -> None:
        self.name = name
        self.address = f"127.0.0.1:{client_port}"
        self._command = command
        self._log = folder / f"{name}.log"
        # The loopback needs no proxy.
        self._http = httpx.Client(base_url=f"http://{self.address}", trust_env=False, timeout=5)
        self.start()

    def start(self) -> None:
        with self._log.open("ab") as log:
            self.process = subprocess.Popen(self._command, stdout=log, stderr=log)

    def status(self) -> dict[str, int] | None:
        """Return member id, leader, term, index and applied index; None without an answer."""
        with contextlib.suppress(httpx.HTTPError):
            answer = self._http.post("/v3/maintenance/status", json={})
            if answer.is_success:
                said = answer.json()
                return {
                    "id": int(said["header"]["member_id"]),
                    "leader": int(said.get("leader", 0)),
                    "term": int(said["raftTerm"]),
                    "index": int(said["raftIndex"]),
                    "applied": int(said.get("raftAppliedIndex", 0)),
                }
        if self.process.poll() not in (None, -9):
            raise SystemExit(f"{self.name} ended:\n{self._log.read_text()[-2000:]}")
        return None

    def stop(self) -> None:
        self._http.close()
        self.process.terminate()
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()


class EtcdTrio:
    """Context manager of three etcd servers; they end with it."""

    def __init__(
        self,
        program: Path,
        folder: Path,
        timers: tuple[int, int] | None = None,
        certs: PeerCerts | None = None,
    ) -> None:
        """Start three servers.

        `timers`: heartbeat interval and election timeout in ms; None for etcd's defaults.
        `certs`: for the servers among each other, and the ports of `secured`.
        """
        names = ["a", "b", "c"]
        ports = free_ports(9)
        clients, peers, secured = ports[:3], ports[3:6], ports[6:]
        #: `host:port` of each server for clients with a certificate; none without `certs`.
        self.secured = [f"127.0.0.1:{port}" for port in secured] if certs else []
        scheme = "https" if certs else "http"
        cluster = ",".join(
            f"{name}={scheme}://127.0.0.1:{port}" for name, port in zip(names, peers, strict=True)
        )
        more = [] if timers is None else ["--heartbeat-interval", str(timers[0])]
        more += [] if timers is None else ["--election-timeout", str(timers[1])]
        if certs is not None:
            more += ["--cert-file", str(certs.server_cert), "--key-file", str(certs.server_key)]
            more += ["--trusted-ca-file", str(certs.ca), "--client-cert-auth"]
            more += ["--peer-cert-file", str(certs.server_cert)]
            more += ["--peer-key-file", str(certs.server_key)]
            more += ["--peer-trusted-ca-file", str(certs.ca), "--peer-client-cert-auth"]
        self.servers = []
        for at, (name, client, peer) in enumerate(zip(names, clients, peers, strict=True)):
            client_url, peer_url = f"http://127.0.0.1:{client}", f"{scheme}://127.0.0.1:{peer}"
            listen = ",".join([client_url, *(f"https://{each}" for each in self.secured[at:][:1])])
            command = [str(program), "--name", name, "--data-dir", str(folder / name)]
            command += ["--listen-client-urls", listen, "--advertise-client-urls", client_url]
            command += ["--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url]
            command += ["--initial-cluster", cluster, "--log-level", "error", *more]
            self.servers.append(EtcdServer(name, command, client, folder))

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        for server in self.servers:
            server.stop()

    def wait_leader(self) -> EtcdServer:
        """Return the leader that all agree on, once all have applied its log."""

        def agreed() -> EtcdServer | None:
            seen = [(server, server.status()) for server in self.servers]
            views = [(server, view) for server, view in seen if view is not None]
            leaders = {view["leader"] for _, view in views}
            if len(views) < len(self.servers) or len(leaders) != 1:
                return None
            leading = [(server, view) for server, view in views if {view["id"]} == leaders]
            if not leading or any(v["applied"] < leading[0][1]["applied"] - 1 for _, v in views):
                return None
            return leading[0][0]

        return wait(agreed, "etcd does not agree on a leader")

    def kill_leader(self) -> int:
        """Kill the leader, and start it again once another one leads; return when it was killed."""
        leader = self.wait_leader()
        view = leader.status()
        assert view is not None
        survivors = [server for server in self.servers if server is not leader]

        def replaced() -> bool:
            seen = [server.status() for server in survivors]
            return any(each is not None and each["leader"] not in (0, view["id"]) for each in seen)

        killed_ns = time.monotonic_ns()
        leader.process.kill()
        leader.process.wait()
        wait(replaced, "etcd has no other leader")
        leader.start()
        return killed_ns

    def commits(self, in_flight: int, value_bytes: int, seconds: float) -> dict[str, Any]:
        """Put at the leader with `in_flight` puts at once and return the report."""
        leader = self.wait_leader()
        before = _ended_children_cpu_seconds()
        report = run_peer_load(
            {
                "kind": "etcd_commits",
                "server": leader.address,
                "load": {
                    "in_flight": in_flight,
                    "value_bytes": value_bytes,
                    "seconds": seconds,
                    "server_pids": [server.process.pid for server in self.servers],
                },
            }
        )
        # Includes the warm-up. It shows whether the client limits the servers.
        return {**report, "client_cpu_seconds": _ended_children_cpu_seconds() - before}

    def fail_over(self, every_ms: float, value_bytes: int) -> float:
        """Kill the leader; return the seconds until a survivor commits in a newer term."""
        leader = self.wait_leader()
        view = leader.status()
        assert view is not None
        survivors = [server.address for server in self.servers if server is not leader]
        options = {
            "kind": "etcd_takeover",
            "servers": survivors,
            "after_term": view["term"],
            "pace": {
                "every_ms": every_ms,
                "value_bytes": value_bytes,
                "timeout_seconds": WAIT_SECS,
            },
        }

        def flowing() -> bool:
            now = leader.status()
            return now is not None and now["index"] > view["index"] + FLOWING

        with ThreadPoolExecutor(1) as pool:
            takeover = pool.submit(run_peer_load, options)
            wait(flowing, "no writes reach etcd's leader")
            killed_ns = time.monotonic_ns()
            leader.process.kill()
            leader.process.wait()
            acked_ns = takeover.result()["acked_ns"]
        leader.start()
        return (acked_ns - killed_ns) / 1e9


def _ended_children_cpu_seconds() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime

"""Endpoints as their users see them: the command line, Python, dig, Prometheus' list, proxies."""

import contextlib
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness import Cluster, Process, cluster, eventually
from tests.ports import free_port, free_ports_for_replicas
from tests.programs import proxies
from tests.programs.fleet import WITHIN
from tests.requirements import require
from zlayer_native import blocking
from zlayer_native.errors import InvalidRequest, ServiceNotFound

#: Listens only at its node's address, answers with its `host:port`, and dies at once on SIGTERM.
_PROGRAM = """
import socket, sys
own = f"{sys.argv[1]}:{sys.argv[2]}".encode()
server = socket.create_server((sys.argv[1], int(sys.argv[2])))
while True:
    try:
        with server.accept()[0] as connection:
            connection.recv(4096)
            connection.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + own)
    except OSError:
        pass
"""
_ADDRESSES = {"a": "127.0.0.2", "b": "127.0.0.1"}
_SRV = "_http._tcp.web.service.zlayer.internal"


class Site:
    """A server with DNS, the workers `a` (with `--advertise`) and `b`, and the service `web`."""

    def __init__(self, running: Cluster, dns_port: int) -> None:
        self.cluster, self.dns_port = running, dns_port
        self.monitor = running.root / "monitor.token"
        self._join = running.token(uses=2)
        self._ports = {name: free_ports_for_replicas() for name in _ADDRESSES}
        self.workers = {name: self.start(name) for name in _ADDRESSES}
        running.cli("api-token", "create", "m", "--scope", "monitor", "--out", str(self.monitor))
        running.wait_placeable(*_ADDRESSES, within=WITHIN)

    def start(self, name: str) -> Process:
        args = ["--set", f"services.ports={self._ports[name]}"]
        args += ["--advertise", _ADDRESSES[name]] if name == "a" else []
        return self.cluster.start_worker(name, self._join, args)

    def deploy(self, version: int, unready_first: str) -> None:
        declared = {
            "replicas": 3,
            "exec": [sys.executable, "-Sc", _PROGRAM, "${REPLICA_ADDRESS}", "${PORT_HTTP}"],
            "env": {"VERSION": str(version)},
            "ports": {"http": "auto"},
            "health": {"http": "/", "every": "500ms", "timeout": "30s"},
            "update": {"healthy_for": "200ms", "parallel": 3},
            "stop": {"unready_first": unready_first},
        }
        self.cluster.client.put("/api/v1/services/web", json=declared).raise_for_status()
        self.settle(version)

    def settle(self, version: int, apart_from: str = "") -> None:
        def is_settled() -> bool:
            found = self.cluster.get("/api/v1/services/web")["replicas"]
            good = (one for one in found if one["is_endpoint"] and one["node_name"] != apart_from)
            return len(found) == 3 and [one["version"] for one in good] == [version] * 3

        eventually(is_settled, within=WITHIN, what=lambda: self.cluster.cli("service", "ps", "web"))

    def drain(self, name: str, *, on: bool) -> None:
        path = f"/api/v1/cluster/nodes/{self.cluster.nodes()[name]['id']}/drain"
        self.cluster.client.put(path, json={"draining": on}).raise_for_status()

    def endpoints(self) -> set[str]:
        items = self.cluster.get("/api/v1/services/web/endpoints")["items"]
        return {item["endpoint"] for item in items}

    def dig(self, *words: str) -> list[str]:
        command = ["dig", "+short", "+time=20", "@127.0.0.1", "-p", str(self.dns_port), *words]
        return subprocess.check_output(command, text=True).splitlines()

    def by_dns(self, *options: str) -> set[str]:
        records = (line.split() for line in self.dig("SRV", _SRV, *options))
        return {f"{host.split('.')[0].replace('-', '.')}:{port}" for *_, port, host in records}

    def by_prometheus(self) -> set[str]:
        headers = {"Authorization": f"Bearer {self.monitor.read_text().strip()}"}
        path = "/api/v1/discovery/prometheus?port=http"
        groups = self.cluster.client.get(path, headers=headers).raise_for_status().json()
        assert all(group["labels"]["__meta_zlayer_service"] == "web" for group in groups)
        return {target for group in groups for target in group["targets"]}

    def client(self) -> blocking.Client:
        token = self.cluster.token(
            args=["--role", "client", "--allow", "services:read", "--allow", "nodes:read"]
        )
        servers = [f"127.0.0.1:{self.cluster.worker_port}"]
        return blocking.Client(servers=servers, token_file=token, data_dir=self.cluster.root / "c")


@pytest.fixture
def site(root: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    require(by="test-programs-setup", dig="bind9-dnsutils", haproxy="haproxy", nginx="nginx")
    dns_port = free_port()
    monkeypatch.setenv("ZLAYER_DNS__BIND", f"127.0.0.1:{dns_port}")
    with cluster(root, heartbeat_grace=300) as running:
        yield Site(running, dns_port)


def check_views(site: Site) -> None:
    """All views agree, keep a node through an announced restart, and lose one that is killed."""
    endpoints = site.endpoints()
    assert {one.split(":")[0] for one in endpoints} == set(_ADDRESSES.values())
    eventually(lambda: site.by_dns() == endpoints, within=WITHIN, what="DNS has them")
    assert site.by_dns("+tcp") == site.by_prometheus() == endpoints
    assert sorted(site.dig("web.service.zlayer.internal")) == sorted(_ADDRESSES.values())
    assert set(site.cluster.cli("service", "endpoints", "web").split()) == endpoints
    with site.client() as client:
        assert {node.name: node.address for node in client.nodes()} == _ADDRESSES
        with pytest.raises(InvalidRequest, match="no port admin: choose one of http"):
            client.endpoints("web", "admin")
        with pytest.raises(ServiceNotFound):
            client.endpoints("wbe")
        watch = client.watch_endpoints("web")
        first = next(watch)
        assert set(map(str, first)) == endpoints
        lesser = Counter(one.node for one in first).most_common()[-1][0]

        site.workers[lesser].signal(signal.SIGUSR2)
        site.cluster.wait_states({lesser: "Suspect"}, within=WITHIN)
        site.workers[lesser].wait(WITHIN)
        assert site.endpoints() == site.by_dns() == endpoints
        site.workers[lesser] = site.start(lesser)
        site.cluster.wait_states({lesser: "Ready"}, within=WITHIN)

        site.workers[lesser].kill()
        left = next(watch)
        assert left == tuple(one for one in first if one.node != lesser)
    eventually(lambda: site.by_dns() == set(map(str, left)), within=WITHIN, what="DNS has the loss")
    assert site.by_prometheus() == set(map(str, left))
    site.workers[lesser] = site.start(lesser)
    site.settle(1)


def check_proxies(site: Site, *, updates: int, drains: int, per_second: int, delay: str) -> None:
    """No request through either proxy is lost."""
    with contextlib.ExitStack() as stack:
        ports = {
            "haproxy": stack.enter_context(
                proxies.haproxy(site.cluster.root, f"127.0.0.1:{site.dns_port}")
            ),
            "nginx": stack.enter_context(proxies.nginx(site.cluster, site.monitor)),
        }
        for name, port in ports.items():
            # Two of the three replicas share a node.
            eventually(
                lambda port=port: {proxies.fetch(port) for _ in range(9)} == site.endpoints(),
                within=WITHIN,
                what=f"{name} uses all replicas",
            )
        began = time.monotonic()
        results = {
            name: stack.enter_context(proxies.load(port, per_second))
            for name, port in ports.items()
        }
        for version in range(2, 2 + updates):
            site.deploy(version, delay)
        for name in ("ab" * drains)[:drains]:
            site.drain(name, on=True)
            site.settle(1 + updates, apart_from=name)
            site.drain(name, on=False)
        secs = time.monotonic() - began
    for name, answers in results.items():
        print(f"{name}: {len(answers)} requests in {secs:.0f} s")
        log = (site.cluster.root / f"{name}.log").read_text()[-2000:]
        assert Counter(one for one in answers if one.startswith("failed")) == {}, f"{name}: {log}"
        assert len(set(answers)) > 3, "replicas that came later were used"


def test_all_views_agree_and_an_update_and_a_drain_lose_no_request(site):
    delay = "10s"  # For a proxy to drop a replica, on a machine that stalls for seconds.
    site.deploy(1, delay)
    check_views(site)
    check_proxies(site, updates=1, drains=1, per_second=40, delay=delay)


@pytest.mark.slow
def test_twenty_updates_and_five_drains_lose_no_request(site):
    site.deploy(1, "3s")
    check_proxies(site, updates=20, drains=5, per_second=200, delay="3s")


@pytest.mark.slow
def test_haproxy_keeps_more_replicas_than_fit_into_a_udp_answer(root, monkeypatch):
    require(by="test-programs-setup", haproxy="haproxy")
    dns, count = f"127.0.0.1:{free_port()}", 300
    monkeypatch.setenv("ZLAYER_DNS__BIND", dns)
    with cluster(root, heartbeat_grace=300) as running:
        running.start_worker("a", running.token())
        declared = {"replicas": count, "exec": ["sleep", "600"], "ports": {"http": "auto"}}
        running.client.put("/api/v1/services/web", json=declared).raise_for_status()
        eventually(
            lambda: len(running.get("/api/v1/services/web/endpoints")["items"]) == count,
            within=WITHIN,
            what="all replicas are endpoints",
        )
        with proxies.haproxy(root, dns, slots=2 * count):
            read = (root / "haproxy.log").read_text
            eventually(lambda: read().count("is UP") >= count, within=WITHIN, what=read)
            time.sleep(12)  # Longer than the DNS port keeps an idle connection.
            assert (read().count("is UP"), read().count("DOWN")) == (count, 0)

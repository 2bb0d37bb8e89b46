"""Addresses, endpoints and names on several machines: with a balancer, NAT, breaks and dnsmasq."""

import contextlib
import itertools
import json
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.life.machines import Machine
from tests.cluster.support.namespaces import Network, address, why_not
from tests.harness import ZLAYERD, Process, eventually, placeable
from tests.patience import LONG_PATIENCE
from tests.programs.proxies import block
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

#: Listens only at its node's address.
_WEB = {
    "kind": "per_node",
    "exec": [sys.executable, "-Sm", "http.server", "-b", "${REPLICA_ADDRESS}", "${PORT_HTTP}"],
    "ports": {"http": "auto"},
    "health": {"tcp": True, "every": "500ms", "timeout": "30s"},
    "update": {"healthy_for": "200ms"},
}
#: The other ranks dial rank 0.
_MEET = """
import os, socket, time
master = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
if os.environ["RANK"] == "0":
    server = socket.create_server((os.environ["REPLICA_ADDRESS"], master[1]))
    for _ in range(1, int(os.environ["WORLD_SIZE"])):
        server.accept()
else:
    while socket.socket().connect_ex(master):
        time.sleep(0.1)
"""
#: Drops all packets of the addresses in the set `cut`. The kernel times its elements.
_CUT = """
table ip test {
    set cut { type ipv4_addr; flags timeout; }
    chain in { type filter hook input priority 0; ip saddr @cut drop; }
    chain out { type filter hook postrouting priority 0; ip daddr @cut drop; }
}
"""


class Site:
    """A server on machine 1, and three more machines."""

    def __init__(self, network: Network, root: Path, cleanup: contextlib.ExitStack) -> None:
        self._network, self._root, self._cleanup = network, root, cleanup
        self.machines = {number: Machine(network, number, root) for number in network.hosts}
        for machine in self.machines.values():
            cleanup.callback(machine.power_off)
        self._logs = itertools.count()
        self.server = self.machines[1]
        self.server.start("zlayerd server --dns 0.0.0.0:3653")
        self.server.run("zlayerd token create --uses 9 --out token")

    def spawn(self, number: int, *words: str) -> Process:
        log = self._root / f"process-{next(self._logs)}.log"
        process = Process([], log, self._network.program(number, words))
        return self._cleanup.enter_context(contextlib.closing(process))

    def join(self, number: int, server: str) -> Process:
        """Starts the worker `w<number>`."""
        name = f"w{number}"
        words = ["--name", name, "--data-dir", str(self._root / name), "--server", server]
        words += ["--token-file", str(self.server.path("token"))]
        worker = self.spawn(number, *ZLAYERD, "worker", *words)
        eventually(
            lambda: name in placeable(self.nodes().values()), within=LONG_PATIENCE, what=name
        )
        return worker

    def balance(self, number: int) -> str:
        """Starts the guide's TCP balancer; returns its `host:port`."""
        path = self._root / "balancer.cfg"
        text = block("haproxy", "mode tcp").replace("10.0.0.1", address(1))
        path.write_text(f"global\n    maxconn 100\n    nbthread 1\n{text}")
        self.spawn(number, "haproxy", "-db", "-f", str(path))
        return f"{address(number)}:3670"

    def nodes(self) -> dict[str, dict[str, Any]]:
        return {node["name"]: node for node in self.server.get("/api/v1/cluster/nodes")["items"]}

    def deploy(self) -> None:
        self.server.write("web.yaml", {"name": "web", **_WEB})
        self.server.run("zlayerd service apply -f web.yaml")

    def endpoints(self) -> dict[str, str]:
        found = self.server.get("/api/v1/services/web/endpoints")
        return {one["node"]: one["endpoint"] for one in found["items"]} if found else {}

    def wait_endpoints(self, **hosts: str) -> None:
        eventually(
            lambda: {node: one.split(":")[0] for node, one in self.endpoints().items()} == hosts,
            within=LONG_PATIENCE,
            what=lambda: f"{hosts}, not {self.endpoints()}",
        )

    def count(self, kind: str) -> int:
        events = self.server.get("/api/v1/cluster/events?after=0")["items"]
        return sum(event["kind"] == kind for event in events)


@pytest.fixture
def site(root: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    require(ip="iproute2", nft="nftables", unshare="util-linux", curl="curl", node="nodejs")
    require(by="test-programs-setup", haproxy="haproxy", dnsmasq="dnsmasq-base")
    if reason := why_not():
        pytest.skip(f"not run, there are no network namespaces here: {reason}")
    monkeypatch.setenv("ZLAYER_CLUSTER__HEARTBEAT_GRACE", "5m")  # No lease ends in these tests.
    with Network(4) as network, contextlib.ExitStack() as cleanup:
        yield Site(network, root, cleanup)


def test_a_growing_cluster_gives_addresses_that_work_or_says_what_to_set(site: Site) -> None:
    server, far = site.server, site.machines[2]
    site.join(1, "127.0.0.1:3670")
    site.deploy()
    site.wait_endpoints(w1="127.0.0.1")
    assert server.run("zlayerd service endpoints web").stderr == ""

    # The replica listens on loopback, so its node keeps that address until it is drained.
    site.join(2, site.balance(4))
    site.wait_endpoints(w1="127.0.0.1", w2=address(2))
    told = server.run("zlayerd service endpoints web").stderr
    assert "node w1: other machines can't reach 127.0.0.1" in told
    assert "w2" not in told
    assert "--advertise" in server.run("zlayerd service ps web -o json").stdout
    server.run("zlayerd node drain w1")
    eventually(
        lambda: site.nodes()["w1"]["ip"] == address(1), within=LONG_PATIENCE, what="its address"
    )
    server.run("zlayerd node undrain w1")
    site.wait_endpoints(w1=address(1), w2=address(2))
    for endpoint in site.endpoints().values():
        site.machines[3].run(f"curl -fsS --noproxy '*' -o /dev/null http://{endpoint}/")
    server.path("meet.py").write_text(_MEET)
    gang = f"--gang -n 2 --max-per-node 1 --timeout 1m -- {sys.executable} {server.path('meet.py')}"
    assert "advertise" not in server.run(f"zlayerd run {gang}").stderr
    _check_names(site, far)

    # A worker whose connections leave from a private address, and are translated.
    hidden = site.machines[3]
    hidden.run("ip address add 192.168.7.3/32 dev eth0")
    hidden.run("ip route add 10.0.0.1/32 dev eth0 src 192.168.7.3")
    nat = "table ip test { chain out { type nat hook postrouting priority 100; snat to %s; }; }"
    hidden.run("nft -f -", nat % address(3))
    site.join(3, f"{address(1)}:3670")
    site.wait_endpoints(w1=address(1), w2=address(2), w3="192.168.7.3")
    assert (
        "node w3: the node may be behind NAT" in server.run("zlayerd service endpoints web").stderr
    )
    gang = "--gang -n 3 --max-per-node 1 --detach -- true"
    assert "--advertise" in server.run(f"zlayerd run {gang}").stderr


def _check_names(site: Site, machine: Machine) -> None:
    """With the guide's dnsmasq, programs find the cluster's names and others, on any one server."""
    # Of the guide's three servers, only the last one answers here.
    text = block("ini", "all-servers").replace("10.0.0.1#", f"{address(3)}#")
    text = text.replace("10.0.0.2#", f"{address(4)}#").replace("10.0.0.3#", f"{address(1)}#")
    machine.path("dnsmasq.conf").write_text(text)
    machine.path("resolv.conf").write_text(f"nameserver 127.0.0.1\nnameserver {address(4)}\n")
    only = ["--conf-file=/dev/null", "--no-resolv", "--local=/example/", "--pid-file"]
    site.machines[4].run(f"dnsmasq {' '.join(only)} --host-record=other.example,192.0.2.1")

    def run(line: str) -> str:
        return machine.run(f'sh -c "mount --bind resolv.conf /etc/resolv.conf && {line}"').stdout

    run("dnsmasq -C dnsmasq.conf --pid-file")
    script = "require('dns').promises.resolve4(process.argv[2]).then(all => console.log(...all))"
    machine.path("resolve.js").write_text(script)
    for name, expected in [
        ("web.service.zlayer.internal", {address(1), address(2)}),
        ("other.example", {"192.0.2.1"}),
    ]:
        assert {line.split()[0] for line in run(f"getent ahosts {name}").splitlines()} == expected
        assert set(run(f"node resolve.js {name}").split()) == expected


@pytest.mark.slow
@pytest.mark.parametrize("is_balanced", [False, True], ids=["direct", "balancer"])
def test_a_two_second_outage_changes_no_endpoint_but_a_dead_host_does(
    site: Site, is_balanced: bool
) -> None:
    server, victim = site.server, site.machines[2]
    site.join(1, f"{address(1)}:3670")
    worker = site.join(2, site.balance(4) if is_balanced else f"{address(1)}:3670")
    site.deploy()
    site.wait_endpoints(w1=address(1), w2=address(2))
    victim.run("nft -f -", _CUT)
    peer = address(4 if is_balanced else 1)
    token = ["--token-file", str(server.data / "admin.token")]
    words = ["service", "endpoints", "web", "--watch", "-o", "json", *token]
    watch = site.spawn(1, *ZLAYERD, *words)

    def told() -> list[int]:
        return [len(json.loads(line)["items"]) for line in watch.text().splitlines()]

    eventually(told, within=LONG_PATIENCE, what="the watch has begun")
    # Whether a break is noticed depends on where it falls between two keepalive probes.
    for number in range(8):
        victim.run(f"nft add element ip test cut {{ {peer} timeout 2s }}")
        time.sleep(9 + number / 8)  # Longer than the grace: nothing may change meanwhile.
        assert told() == [2]
    print(f"Suspect in {site.count('suspect')} of 8 breaks")
    assert is_balanced or site.count("suspect") > 0

    victim.run(f"nft add element ip test cut {{ {peer} }}")
    began = time.monotonic()
    eventually(
        lambda: site.nodes()["w2"]["state"] == "Suspect", within=LONG_PATIENCE, what="Suspect"
    )
    print(f"a dead host is Suspect after {time.monotonic() - began:.1f} s")
    site.wait_endpoints(w1=address(1))
    print(f"its replica is no endpoint after {time.monotonic() - began:.1f} s")

    victim.run("nft flush set ip test cut")
    site.wait_endpoints(w1=address(1), w2=address(2))
    worker.kill()
    began = time.monotonic()
    site.wait_endpoints(w1=address(1))
    print(f"that of a killed worker after {time.monotonic() - began:.1f} s")

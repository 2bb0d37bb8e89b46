"""The keys and verbs of a replica in a network, on a machine whose server is on loopback."""

import ipaddress
import shutil
import socket
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.cluster.network.boot import RANGE
from tests.cluster.network.site import ALLOWED, MARKS, Site, running_site, serving
from tests.cluster.network.traffic import Visitors, fetch, reachable, wait_answer
from tests.cluster.support.namespaces import Network, address
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = MARKS

PROBED = {"ports": {"http": 80}, "health": {"http": "/", "every": "1s"}}


@pytest.fixture(scope="module")
def machine() -> Iterator[Site]:
    with running_site(a=1) as found:
        yield found


@pytest.fixture
def site(machine: Site) -> Iterator[Site]:
    """After each test, nothing of its networks may stay."""
    yield machine
    machine.remove(*(service.name for service in machine.api.services.list()))
    machine.wait_tidy()


def wait_told(site: Site, name: str, text: str) -> None:
    """Waits until the verdict or a replica of a service gives this reason."""

    def told() -> str:
        service = site.api.services.get(name)
        return f"{service.verdict.reason} {[replica.detail for replica in service.replicas]}"

    eventually(lambda: text in told(), within=PATIENCE, what=told)


def test_only_its_network_and_its_published_port_reach_a_replica(site: Site) -> None:
    site.declare("web", publish=["8080:80"], **PROBED)
    private = site.service("db", aliases=["store"], **PROBED)
    stranger = site.service("stranger", network="other")
    site.api.services.wait("web", PATIENCE)
    assert site.sh("web", "wget -qO- http://db http://store") == "dbdb"
    published = (site.address("a"), 8080)
    targets = [published, (site.address("a"), 80), (private.address, 80)]
    for place in (site.outside(), site.on("a"), site.within(stranger)):
        with place:
            assert reachable(targets, {published}) == {published}
            assert fetch(*published) == "web"
    assert not any(name.startswith("wireguard") for name in site.boots["a"].names())


@pytest.mark.parametrize(
    "probe",
    [{"http": "/"}, {"tcp": True}, {"exec": ["wget", "-qO-", "http://127.0.0.1"]}],
    ids=["http", "tcp", "exec"],
)
def test_a_probe_asks_the_replica_and_not_its_node(site: Site, probe: dict[str, object]) -> None:
    command = ["sh", "-c", f"until [ -e go ]; do sleep 0.05; done; {serving('web')[-1]}"]
    with site.on("a"), socket.create_server(("", 80)):
        site.declare("web", exec=command, ports={"http": 80}, health=probe | {"every": "1s"})
        wait_told(site, "web", "exited with 1" if "exec" in probe else "to listen")
        site.sh("web", "touch go")
        site.api.services.wait("web", PATIENCE)


@pytest.mark.parametrize("kind", ["image", "sandbox"])
def test_exec_and_port_forward_enter_the_namespace(site: Site, kind: str) -> None:
    keys = {"exec": serving("web", "$PORT_HTTP")}
    if kind == "sandbox":
        script = f"printf web >index.html; exec {sys.executable} -m http.server $PORT_HTTP"
        keys = {"image": None, "sandbox": True, "exec": ["sh", "-c", script]}
    replica = site.service("web", **PROBED | {"ports": {"http": "auto"}}, **keys)
    assert ipaddress.ip_address(replica.address) in ipaddress.ip_network(RANGE)
    assert site.sh("web", "echo $REPLICA_ADDRESS") == replica.address
    assert f"inet {replica.address}/" in site.sh("web", "ip address")
    with site.on("a"), site.api.port_forward("web", "http") as forward:
        assert fetch("127.0.0.1", forward.port, timeout=PATIENCE) == "web"


def test_a_replica_reaches_its_node_and_outside_hosts(site: Site) -> None:
    site.service("plain", network=None, **PROBED, user="root")
    replica = site.service("web")
    assert site.sh("web", "wget -qO- http://host.docker.internal") == "plain"
    with site.within(replica):
        assert fetch(address(site.outsider), 5000, "/v2/") == "{}"


def test_allow_reaches_a_server_on_the_nodes_loopback(site: Site) -> None:
    site.service("client", **ALLOWED)
    eventually(lambda: site.api.values.get("app/seen"), within=PATIENCE, what="its write")


def test_publishing_does_not_take_a_port_from_a_process_on_the_node(site: Site) -> None:
    with site.on("a"), socket.create_server(("", 8080)) as holder:
        site.declare("web", publish=["8080:80"], **PROBED)
        wait_told(site, "web", "8080")
        assert "httpd" not in site.boots["a"].names()
        holder.settimeout(PATIENCE)
        with site.outside(), socket.create_connection((site.address("a"), 8080), PATIENCE):
            holder.accept()[0].close()  # Its connection stays in TIME_WAIT.
    site.api.services.restart("web")  # Otherwise the node is skipped for a minute or more.
    with site.outside():
        wait_answer("web", site.address("a"), 8080)


def test_a_fixed_port_becomes_a_published_one_and_back(site: Site) -> None:
    fixed = PROBED | {"network": None, "ports": {"http": 8080}, "exec": serving("fixed", 8080)}
    published = PROBED | {"publish": ["8080:80"]}
    for keys, answer in ((fixed, "fixed"), (published, "web"), (fixed, "fixed")):
        site.service("web", **keys)
        with site.outside():
            wait_answer(answer, site.address("a"), 8080)
        eventually(
            lambda: len(site.api.services.get("web").replicas) == 1,
            within=PATIENCE,
            what="the old one stops",
        )
        with site.outside(), Visitors(site.address("a"), 8080) as visitors:
            visitors.go_on(0.5)
        assert visitors.counts().keys() == {answer}


@pytest.mark.parametrize("has_hub", [False, True])
def test_a_replica_does_not_start_while_nft_fails(site: Site, has_hub: bool) -> None:
    boot, nft = site.boots["a"], shutil.which("nft")
    if has_hub:
        site.service("first", exec=["sleep", "600"])
    boot.sh(f"mount --bind /bin/false {nft}")
    try:
        site.declare("web", publish=["8080:80"], **PROBED)
        wait_told(site, "web", "nft")
        assert "httpd" not in boot.names()
    finally:
        boot.sh(f"umount --lazy {nft}")
    with site.outside():
        wait_answer("web", site.address("a"), 8080)


def test_mode_static_refuses_the_key(tmp_path: Path) -> None:
    with Network(2) as network, closing(StaticNodes(tmp_path, 1, network)) as nodes:
        node = nodes.form()
        spec = {"exec": ["sleep", "600"], "sandbox": True, "network": "shop"}
        answer = node.client.put("/api/v1/services/web", json=spec)
        assert answer.is_client_error
        assert "network" in answer.text
        assert "static" in answer.text
        assert node.get("/api/v1/services")["items"] == []

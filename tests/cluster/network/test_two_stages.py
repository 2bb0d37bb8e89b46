"""One Compose file as staging and production, on three workers of three servers.

The tests share the cluster. Each can run alone, and the last one takes the cluster apart.
"""

import contextlib
import ipaddress
import itertools
import signal
import socket
from collections.abc import Iterator

import pytest

from tests.cluster.network.boot import RANGE
from tests.cluster.network.site import ALLOWED, MARKS, Site, running_site
from tests.cluster.network.stages import NETWORKS, PORTS, Stage, deploy
from tests.cluster.network.traffic import Visitors, captured, fetch, reachable
from tests.harness import ZLAYERD, eventually
from tests.patience import LONG_PATIENCE, PATIENCE

pytestmark = MARKS

TUNNEL_PORT = 3672


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with running_site(servers=3, a=4, b=5, c=6) as found:
        yield found


@pytest.fixture(scope="module")
def stages(site: Site) -> list[Stage]:
    return deploy(site)


@pytest.fixture
def production(stages: list[Stage]) -> Stage:
    return stages[0]


def check_every_pair(site: Site, stages: list[Stage]) -> None:
    """Everyone tries each port at the address of each node, service and replica."""
    addresses = {}
    for stage in stages:
        names = stage.names("api.0") | {"api": stage.names("web")["api"]}
        for service in NETWORKS:
            own = {replica.address for replica in stage.replicas(service)}
            addresses[stage, service] = {names[service], *own}
    public = {(site.address("a"), stage.port) for stage in stages}
    local = {("127.0.0.1", stage.port + offset) for stage in stages for offset in (0, 1)}
    ports = {port for _, port in local}.union(*PORTS.values())
    hosts = {"127.0.0.1", *map(site.address, site.hosts)}.union(*addresses.values())
    targets = set(itertools.product(hosts, ports))
    wrong = {}

    def check(who: str, place: contextlib.AbstractContextManager[None], allowed: set) -> None:
        with place:
            found = reachable(targets, allowed)
        if found != allowed:
            wrong[who] = {"open": found - allowed, "closed": allowed - found}

    check("the outsider", site.outside(), public)
    check("a server", site.network.inside(1), public)
    for name in site.hosts:
        check(f"node {name}", site.on(name), public | local if name == "a" else public)
        with site.routed_through(name):
            check(f"the outsider through {name}", site.outside(), public)
    for stage, service in addresses:
        allowed = public | {("127.0.0.1", port) for port in PORTS[service]}
        for other, networks in NETWORKS.items():
            if networks & NETWORKS[service]:
                allowed |= set(itertools.product(addresses[stage, other], PORTS[other]))
        for replica in stage.replicas(service):
            check(f"{stage.name}/{replica.name}", site.within(replica), allowed)
    assert not wrong, f"{wrong}, of {[*addresses.values()]}"


@contextlib.contextmanager
def visited(stage: Stage) -> Iterator[Visitors]:
    """No request to the published port fails in the block, nor an open connection to Redis."""
    site, before, cache = stage.site, stage.answer, stage.names("db")["cache"]
    with site.within(stage.replicas("db")[0]):
        lasting = socket.create_connection((cache, 6379), PATIENCE)
    with site.outside():
        visitors = Visitors(site.address("a"), stage.port)
    with lasting, visitors:
        visitors.go_on(0.5)
        yield visitors
        visitors.go_on(1)
        lasting.sendall(b"PING\r\n")
        assert lasting.recv(16) == b"+PONG\r\n"
    assert visitors.counts().keys() == {before, stage.answer}, visitors.counts()


def wait_for_data(stage: Stage) -> None:
    def ask() -> str:
        return stage.sql("TABLE stage")

    eventually(lambda: ask() == stage.name, within=LONG_PATIENCE, what=ask)


def test_the_same_names_lead_to_each_stages_own_services(stages: list[Stage]) -> None:
    for stage in stages:
        assert stage.sh("cache", f"redis-cli -h cache set stage {stage.name}") == "OK"
    for stage in stages:
        assert stage.sql("TABLE stage") == stage.name
        assert stage.name in stage.sh("db", r"printf 'GET stage\nQUIT\n' | nc cache 6379")
        assert stage.sh("api.1", "wget -qO- http://web") == stage.answer
        assert stage.names("web").keys().isdisjoint({"db", "cache"})


def test_only_what_the_file_allows_connects(site: Site, stages: list[Stage]) -> None:
    check_every_pair(site, stages)


def test_traffic_between_nodes_is_encrypted(site: Site, production: Stage) -> None:
    with site.on("a"), captured() as frames:
        # Far more than a packet holds, so a wrong MTU would show too.
        assert production.sql("SELECT repeat('private', 50000)") == "private" * 50000
        with site.outside():
            assert fetch(site.address("a"), production.port, "/public").endswith("public")
    packets = [frame[14:] for frame in frames if frame[12:14] == b"\x08\x00"]
    nodes = {socket.inet_aton(site.address(name)) for name in site.hosts}
    between = [packet for packet in packets if {packet[12:16], packet[16:20]} <= nodes]
    kinds = {(packet[9], int.from_bytes(packet[22:24])) for packet in between}
    assert kinds == {(socket.IPPROTO_UDP, TUNNEL_PORT)}
    assert sum(map(len, between)) > len("private") * 50000
    assert any(b"public" in packet for packet in packets), "the capture shows what is in clear"
    assert not any(b"public" in packet for packet in between)
    assert not any(b"private" in frame for frame in frames)
    ends = {ipaddress.ip_address(packet[at : at + 4]) for packet in packets for at in (12, 16)}
    assert not [end for end in ends if end in ipaddress.ip_network(RANGE)]


def test_a_job_reaches_what_it_needs_on_another_node_at_once(site: Site, production: Stage) -> None:
    declared = production.api.services.get("cache").declared
    script = r"echo $CACHE_HOST; printf 'PING\nQUIT\n' | nc $CACHE_HOST 6379"
    job = {"name": "ask", "kind": "job", "image": site.box, "exec": ["sh", "-ec", script]}
    keys = {"network": declared.network, "needs": ["cache"], "select": "at=b", "count": 3}
    production.api.jobs.apply(job | keys)
    production.api.jobs.wait("ask", timeout=PATIENCE)
    lines = [line.text.strip() for line in production.api.jobs.logs("ask")]
    assert (lines.count("cache"), lines.count("+PONG")) == (3, 3), lines


def test_allow_reaches_servers_on_other_machines(site: Site) -> None:
    site.service("client", **ALLOWED)
    try:
        eventually(lambda: site.api.values.get("app/seen"), within=PATIENCE, what="its write")
    finally:
        site.remove("client")


def test_no_request_fails_in_a_release_of_the_only_published_replica(production: Stage) -> None:
    with visited(production):
        production.file.write_text(production.file.read_text().replace("/one", "/two"))
        production.answer = "production/two"
        production.api.apply(production.file, app="shop", wait=True, timeout=PATIENCE)
        eventually(lambda: len(production.replicas("web")) == 1, within=PATIENCE, what="the stop")


def test_no_request_fails_while_replicas_on_other_nodes_are_replaced(production: Stage) -> None:
    before = production.lives("api")
    with visited(production):
        production.api.services.wait(production.api.services.restart("api"), PATIENCE)
        eventually(lambda: not before & production.lives("api"), within=PATIENCE, what="the stops")


def test_no_request_fails_while_every_daemon_restarts(site: Site, production: Stage) -> None:
    before = production.lives(*NETWORKS)
    with visited(production):
        for how, name in itertools.product((signal.SIGUSR2, signal.SIGKILL), site.hosts):
            site.restart_worker(name, how)
        for server in site.servers.all:
            server.process.terminate()
            site.servers.restart(server)
            site.servers.wait_settled()
        production.wait_well()
    assert production.lives(*NETWORKS) == before


def test_no_request_fails_without_servers(site: Site, production: Stage) -> None:
    before = production.lives(*NETWORKS)
    with visited(production) as visitors:
        for server in site.servers.all:
            server.kill()
        # This worker has only its disk to tell it the rules.
        worker = site.servers.started_workers["a"]
        worker.kill()
        site.servers.launch(worker, site.boots["a"].program(ZLAYERD))
        visitors.go_on(7)
        for server in site.servers.all:
            site.servers.start(server)
        site.servers.wait_settled()
        production.wait_well()
    assert production.lives(*NETWORKS) == before


def test_the_databases_name_works_after_a_reboot(site: Site, stages: list[Stage]) -> None:
    before = [(stage.lives("web", "cache"), stage.names("cache")["db"]) for stage in stages]
    node = stages[0].replicas("db")[0].node
    site.boots[node].power_off()
    site.boot(node)
    site.servers.wait_settled()
    for stage in stages:
        wait_for_data(stage)
        stage.wait_well()
    assert [(stage.lives("web", "cache"), stage.names("cache")["db"]) for stage in stages] == before


def test_the_databases_name_follows_its_volume(site: Site, stages: list[Stage]) -> None:
    stage = stages[0]
    before = stage.lives("web", "api", "cache"), stage.names("cache")["db"]
    (other,) = {"b", "c"} - {stage.replicas("db")[0].node}
    stage.api.volumes.move(stage.api.volumes.list()[0].name, other)
    wait_for_data(stage)
    stage.wait_well()
    assert [replica.node for replica in stage.replicas("db")] == [other]
    assert (stage.lives("web", "api", "cache"), stage.names("cache")["db"]) == before
    check_every_pair(site, stages)


def test_a_blocked_tunnel_makes_services_degraded_until_it_opens(
    site: Site, production: Stage
) -> None:
    def verdicts() -> list:
        return [service.verdict for service in production.api.services.list()]

    def are_degraded() -> bool:
        return all(each.health == "degraded" and "tunnel" in each.reason for each in verdicts())

    before = production.lives(*NETWORKS)
    chain = f"type filter hook input priority 0; udp dport {TUNNEL_PORT} drop;"
    site.boots["a"].sh(f"nft 'add table ip wall; add chain ip wall in {{ {chain} }}'")
    try:
        eventually(are_degraded, within=PATIENCE, what=lambda: str(verdicts()))
    finally:
        site.boots["a"].sh("nft delete table ip wall")
    production.wait_well()
    wait_for_data(production)
    assert production.lives(*NETWORKS) == before


def test_a_removed_node_loses_its_peers_and_app_rm_leaves_nothing(
    site: Site, stages: list[Stage]
) -> None:
    def peers(name: str) -> set[str]:
        listed = site.boots[name].sh(
            "nsenter --net=$(echo /run/netns/zlayer-???????) wg show all endpoints"
        )
        return {other for other in site.hosts if f"{site.address(other)}:" in listed}

    assert [*map(peers, "abc")] == [{"b", "c"}, {"a", "c"}, {"a", "b"}]
    replica = next(replica for replica in stages[0].replicas("api") if replica.node == "c")
    cache = {(stages[0].replicas("cache")[0].address, 6379)}
    worker = site.servers.started_workers["c"]
    worker.pause()  # So it keeps its key, its rules and its replicas.
    with site.within(replica):
        assert reachable(cache, cache) == cache
    site.cli("node", "remove", "c", "--force", "--yes")
    eventually(lambda: [*map(peers, "ab")] == [{"b"}, {"a"}], within=PATIENCE, what="c is no peer")
    with site.within(replica):
        assert not reachable(cache, set())
    worker.resume()
    for stage in stages:
        site.cli("app", "rm", "shop", "--project", stage.name, "--yes")
    site.wait_tidy()

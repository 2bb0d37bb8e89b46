"""A hub beside the host's own firewalls, guests, links and tracked flows."""

import json
import select
import shutil
import socket
import subprocess
from socket import SOCK_DGRAM
from unittest.mock import Mock, patch

import psutil
import pytest

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.unit.replicas.network.machines import (
    Machine,
    address_of,
    bound,
    connected,
    has_mail,
    published,
    visit,
)
from zlayer_native.replicas.network import conntrack, firewalls, kernel

ALONE = {"shop": [1]}
GUEST = "198.51.100.7"
FORWARDING = "/proc/sys/net/ipv4/conf/eth0/forwarding"
#: Ways to make the host route between eth0 and tap0, below /proc/sys/net/ipv4.
ROUTING_SETTINGS = ["ip_forward", "conf/eth0/forwarding conf/tap0/forwarding"]
#: Replaces all rules with those of a firewall that tracks connections.
RELOAD = (
    "nft 'flush ruleset; table inet own {"
    " chain i { type filter hook input priority 0; ct state established accept; }; }'"
)


@pytest.fixture
def add_guest(machines):
    """Puts a guest behind a link of the first machine, and routes the second machine there."""
    node, outsider = machines
    guest = node.host.with_name(f"guest-{node.host.name}")

    def add():
        kernel.make_namespace(guest)
        node.run(
            f"ip link add tap0 up type veth peer name eth0 netns {guest.name};"
            " ip address add 198.51.100.1/24 dev tap0"
        )
        with kernel.inside(guest):
            kernel.ip(f"address add {GUEST}/24 dev eth0", "link set eth0 up")
            kernel.ip("route add default via 198.51.100.1")
        outsider.run(f"ip route add 198.51.100.0/24 via {node.address}")
        return guest

    yield add
    kernel.remove_namespace(guest)


def test_guests_that_appear_while_the_daemon_is_down_are_reached(machines, add_guest):
    node, outsider = machines
    node.apply([1], ALONE)
    guest = add_guest()
    node.run("echo 1 >/proc/sys/net/ipv4/ip_forward")  # As Docker and libvirt do.
    assert visit(outsider.host, (GUEST, 80), guest) == outsider.address


@pytest.mark.parametrize("settings", ROUTING_SETTINGS)
def test_routing_that_is_turned_on_while_the_daemon_is_down_works(machines, add_guest, settings):
    node, outsider = machines
    guest = add_guest()
    node.apply([1], ALONE)
    node.again()
    node.hub.close()
    assert visit(outsider.host, (GUEST, 80), guest, secs=0.2) == "silent"
    node.run(f"cd /proc/sys/net/ipv4; echo 1 | tee {settings}")
    assert visit(outsider.host, (GUEST, 80), guest) == outsider.address
    assert visit(guest, (outsider.address, 80), outsider.host) == GUEST


@pytest.mark.parametrize("settings", ROUTING_SETTINGS)
def test_routing_that_is_turned_off_again_stays_off(machines, add_guest, settings):
    node, outsider = machines
    guest = add_guest()
    node.run("ip link add spare type bridge")
    node.apply([1], ALONE)
    node.again()
    node.run(f"cd /proc/sys/net/ipv4; echo 1 | tee {settings}")
    assert visit(outsider.host, (GUEST, 80), guest) == outsider.address
    node.run(f"cd /proc/sys/net/ipv4; echo 0 | tee {settings}")

    def is_silent():
        node.again()
        return visit(outsider.host, (GUEST, 80), guest, secs=0.2) == "silent"

    eventually(is_silent, within=PATIENCE, what="the host routes no more")
    assert visit(node.replica(1), (outsider.address, 80), outsider.host) == node.address


def test_a_link_that_is_taken_over_opens_no_other(machines, add_guest):
    node, outsider = machines
    guest = add_guest()
    node.apply([1], ALONE)
    node.again()
    node.run("echo 1 >/proc/sys/net/ipv4/conf/tap0/forwarding")
    with bound(guest, 53, SOCK_DGRAM) as inner, bound(outsider.host, 53, SOCK_DGRAM) as outer:
        eventually(
            lambda: inner.sendto(b"out", (outsider.address, 53)) and has_mail(outer),
            within=PATIENCE,
            what="the guest's packets are routed",
        )
        outer.sendto(b"in", (GUEST, 53))
        assert not has_mail(inner)


def test_directed_broadcasts_are_still_forwarded(machines, add_guest):
    node, outsider = machines
    guest = add_guest()
    node.run("cd /proc/sys/net/ipv4/conf; echo 1 | tee all/bc_forwarding eth0/bc_forwarding")
    with bound(guest, 9, SOCK_DGRAM) as receiver, bound(outsider.host, 0, SOCK_DGRAM) as sender:
        sender.sendto(b"before", ("198.51.100.255", 9))
        assert receiver.recv(9) == b"before"
        node.apply([1], ALONE)
        sender.sendto(b"after", ("198.51.100.255", 9))
        assert receiver.recv(9) == b"after"


def test_one_watcher_runs_for_as_long_as_the_hub(machines):
    node, _ = machines

    def watchers():
        commands = psutil.process_iter(["cmdline"])
        ending = [shutil.which("nft"), node.places.name]
        return [process for process in commands if (process.info["cmdline"] or [])[-2:] == ending]

    def wait_for(count):
        eventually(lambda: len(watchers()) == count, within=PATIENCE, what=f"{count} watchers")

    node.apply([1], ALONE)
    node.again()
    node.restart()
    wait_for(1)
    watchers()[0].kill()
    wait_for(0)
    eventually(lambda: node.again() and watchers(), within=PATIENCE, what="another one starts")
    node.clear()
    wait_for(0)


@pytest.mark.parametrize("settings", ROUTING_SETTINGS)
def test_the_host_routes_only_once_its_administrator_says_so(machines, add_guest, settings):
    node, outsider = machines
    guest = add_guest()
    node.apply([1], ALONE)
    assert visit(outsider.host, (GUEST, 80), guest, secs=0.2) == "silent"
    node.run(f"cd /proc/sys/net/ipv4; echo 1 | tee {settings}")
    node.again()
    assert visit(outsider.host, (GUEST, 80), guest) == outsider.address
    node.clear()
    assert visit(outsider.host, (GUEST, 80), guest) == outsider.address


def test_forwarding_that_the_previous_release_turned_on_is_turned_off(machines):
    node, _ = machines
    node.apply([1], ALONE)
    node.run(f"echo 1 >{FORWARDING}")
    (node.places.folder / "forwarding.json").write_text(json.dumps(["eth0"]))
    node.restart()
    node.clear()
    assert node.run(f"cat {FORWARDING}") == "0\n"


def test_the_last_daemon_of_a_machine_turns_forwarding_off(machines, tmp_path):
    node, outsider = machines
    neighbour = Machine(tmp_path, 3)
    kernel.remove_namespace(neighbour.host)
    neighbour.host = node.host
    node.apply([1], ALONE)
    try:
        neighbour.apply([2], {"other": [2]})
        node.clear()
        assert visit(neighbour.replica(2), (outsider.address, 80), outsider.host) == node.address
    finally:
        neighbour.clear()
    assert node.run(f"cat {FORWARDING}") == "0\n"


@pytest.mark.parametrize("iptables", ["iptables-nft", "iptables-legacy"])
def test_our_rules_go_between_explicit_denials_and_the_final_one(machines, iptables):
    node, outsider = machines
    node.run(
        f"{iptables} -A FORWARD -m limit --limit 1/min -j LOG --log-prefix 'drop: ';"
        f"{iptables} -A FORWARD -m comment --comment 'the rest' -j REJECT"
    )
    node.apply([1], ALONE)
    node.run(f"{iptables} -I FORWARD 3 -p tcp --dport 25 -j REJECT")
    node.again()
    rules = node.run(f"{iptables} -S FORWARD").splitlines()[1:]
    targets = [rule.partition("-j ")[2].split()[0] for rule in rules]
    assert targets == ["REJECT", "ACCEPT", "ACCEPT", "LOG", "REJECT"]
    assert visit(node.replica(1), (outsider.address, 25), outsider.host, 25) == "refused"
    assert visit(node.replica(1), (outsider.address, 80), outsider.host) == node.address


@pytest.mark.parametrize("iptables", ["iptables-nft", "iptables-legacy"])
@pytest.mark.parametrize("rejects", [False, True])
def test_our_rules_go_before_the_chains_in_which_ufw_logs_and_rejects(machines, iptables, rejects):
    node, outsider = machines
    chains = [f"ufw-{name}-forward" for name in ("after", "after-logging", "reject", "track")]
    for chain in chains:
        node.run(f"{iptables} -N {chain}; {iptables} -A FORWARD -j {chain}")
    node.run(f"{iptables} -P FORWARD DROP; {iptables} -A {chains[1]} -m limit -j LOG")
    if rejects:
        node.run(f"{iptables} -A {chains[2]} -j REJECT")
    node.apply([1], ALONE)
    node.restart()
    targets = [rule.split()[-1] for rule in node.run(f"{iptables} -S FORWARD").splitlines()[1:]]
    assert targets == [chains[0], "ACCEPT", "ACCEPT", *chains[1:]]
    assert visit(node.replica(1), (outsider.address, 80), outsider.host) == node.address


@pytest.mark.parametrize("verdict", ["DROP", "RETURN"])
def test_a_firewall_that_we_may_not_pass_is_detected(machines, verdict):
    node, outsider = machines
    node.run(
        f"iptables-nft -N own; iptables-nft -A own -d 203.0.113.1 -j {verdict};"
        "iptables-nft -A own -j REJECT; iptables-nft -A FORWARD -j own"
    )
    node.apply([1], ALONE, published=[published(8080)])

    def blocked_after_visits():
        visit(node.host, ("127.0.0.1", 8080), node.replica(1))
        visit(outsider.host, (node.address, 8080), node.replica(1))
        visit(node.replica(1), (outsider.address, 80), outsider.host)
        with kernel.inside(node.host):
            return firewalls.blocked_directions(node.places.name)

    assert blocked_after_visits() == ["inbound", "outbound"]
    node.run("iptables-nft -F own")
    assert blocked_after_visits() == []


def faults_after_visits(node, outsider):
    node.again()
    visit(outsider.host, (node.address, 8080), node.replica(1))
    visit(node.replica(1), (outsider.address, 80), outsider.host)
    outcome = node.again()
    assert outcome.attached.keys() == {1, 2}
    return outcome.faults


@pytest.mark.parametrize("iptables", ["iptables-nft", "iptables-legacy"])
def test_a_firewall_that_begins_to_block_is_a_fault_until_it_is_opened(machines, iptables):
    node, outsider = machines
    node.apply([1, 2], {"shop": [1, 2]}, published=[published(8080)])
    assert not faults_after_visits(node, outsider)
    node.run(
        f"{iptables} -N own; {iptables} -A own -d 203.0.113.1 -j DROP;"
        f"{iptables} -A own -j REJECT; {iptables} -A FORWARD -j own"
    )
    assert "denied all inbound and outbound TCP" in faults_after_visits(node, outsider)[2]
    node.run(f"{iptables} -I own -i {node.places.name} -j ACCEPT")
    node.run(f"{iptables} -I own -m conntrack --ctstate ESTABLISHED -j ACCEPT")
    assert faults_after_visits(node, outsider).keys() == {1}
    node.run(f"{iptables} -I own -o {node.places.name} -j ACCEPT")
    assert not node.again().faults
    assert not faults_after_visits(node, outsider)


@pytest.mark.parametrize(
    ("table", "rules", "cut_off"),
    [("firewalld", "reject", {1, 2}), ("own", "tcp dport { 80, 8080 } reject; reject", set())],
)
def test_only_a_default_denial_is_a_fault(machines, table, rules, cut_off):
    node, outsider = machines
    chain = f"chain f {{ type filter hook forward priority 10; {rules}; }}"
    node.run(f"nft 'table inet {table} {{ {chain}; }}'")
    node.apply([1, 2], {"shop": [1, 2]}, published=[published(8080)])
    assert faults_after_visits(node, outsider).keys() == cut_off


def test_the_fault_names_firewallds_command_unless_that_has_been_run(machines):
    node, outsider = machines
    chain = "chain f { type filter hook forward priority 10; reject; }"
    node.run(f"nft 'table inet firewalld {{ {chain}; }}'")
    node.apply([1, 2], {"shop": [1, 2]}, published=[published(8080)])
    fault = faults_after_visits(node, outsider)[1]
    assert "run `firewall-cmd --permanent --zone=trusted --add-interface=zlayer-+ &&" in fault
    assert len(fault) <= 250  # A replica's status has no room for more.
    node.run("""nft 'insert rule inet firewalld f iifname "zlayer-*" reject'""")
    assert "let it forward packets" in faults_after_visits(node, outsider)[1]


def test_a_repeated_syn_to_a_silent_host_is_not_blamed_on_the_firewall(machines):
    node, outsider = machines
    outsider.run("iptables-nft -A INPUT -p tcp -j DROP")
    node.apply([1], ALONE)
    with bound(outsider.host, 80) as listener, bound(node.replica(1)) as client:
        listener.listen()
        client.setblocking(False)
        client.connect_ex((outsider.address, 80))
        node.restart()
        outsider.run("iptables-nft -F INPUT")
        listener.accept()[0].close()
    with kernel.inside(node.host):
        assert firewalls.blocked_directions(node.places.name) == []


def test_a_first_replica_waits_for_few_programs_and_no_search_for_flows(machines, monkeypatch):
    node, _ = machines
    run = Mock(wraps=subprocess.run)
    monkeypatch.setattr(subprocess, "run", run)
    with patch.object(conntrack, "flows") as flows:
        assert node.apply([1], ALONE).attached
    assert run.call_count <= 9
    flows.assert_not_called()


def test_segments_fit_a_link_with_a_small_mtu(machines):
    node, outsider = machines
    node.run("ip link set eth0 mtu 1300")
    node.apply([1], ALONE, published=[published(8080)])
    with (
        connected(node.replica(1), (outsider.address, 80), outsider.host) as outbound,
        connected(outsider.host, (node.address, 8080), node.replica(1)) as inbound,
    ):
        for end in (*outbound, *inbound):
            assert 1200 < end.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) <= 1260


def test_the_tunnel_fits_small_links_that_drop_fragments(machines):
    first, second = machines
    for machine in machines:
        machine.run(
            "ip link set eth0 mtu 1300; nft 'table ip own { chain p {"
            " type filter hook prerouting priority -500; ip frag-off & 0x3fff != 0 drop; }; }'"
        )
    first.apply([1], {"shop": [1, 2]}, peers=[second.as_peer(2)])
    second.apply([2], {"shop": [1, 2]}, peers=[first.as_peer(1)])
    with connected(first.replica(1), (address_of(2), 80), second.replica(2)) as (client, server):
        server.sendall(bytes(20_000))
        with client.makefile("rb") as stream:
            assert len(stream.read(20_000)) == 20_000


def test_flows_that_begin_while_the_rules_are_flushed_recover(machines):
    node, outsider = machines
    node.apply([1], ALONE, published=[published(8080), published(8125, udp=True)])
    node.run(RELOAD)
    with (
        bound(node.replica(1), 80, SOCK_DGRAM) as inner,
        bound(outsider.host, 53, SOCK_DGRAM) as outer,
        bound(node.replica(1), 80) as listener,
        bound(outsider.host) as visitor,
    ):
        listener.listen()
        visitor.setblocking(False)
        visitor.connect_ex((node.address, 8080))
        inner.sendto(b"early", (outsider.address, 53))
        outer.sendto(b"early", (node.address, 8125))
        while has_mail(outer):
            outer.recv(9)
        node.again()
        inner.sendto(b"out", (outsider.address, 53))
        assert outer.recvfrom(9)[1][0] == node.address
        outer.sendto(b"in", (node.address, 8125))
        assert inner.recv(9) == b"in"
        assert select.select([listener], [], [], PATIENCE)[0]


@pytest.mark.parametrize("keeps_hub", [True, False])
def test_a_udp_sender_reaches_the_host_once_its_port_is_no_longer_published(machines, keeps_hub):
    node, outsider = machines
    node.run(f"{RELOAD}; iptables-nft -t nat -A POSTROUTING -o docker0 -j MASQUERADE")
    node.apply([1], ALONE, published=[published(8125, udp=True)])
    with bound(outsider.host, 0, SOCK_DGRAM) as sender:
        with bound(node.replica(1), 80, SOCK_DGRAM) as receiver:
            sender.sendto(b"replica", (node.address, 8125))
            assert receiver.recv(9) == b"replica"
        node.apply([], {}, node=node.node if keeps_hub else None)
        with bound(node.host, 8125, SOCK_DGRAM) as receiver:
            sender.sendto(b"host", (node.address, 8125))
            assert receiver.recv(9) == b"host"

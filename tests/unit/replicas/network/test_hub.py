"""What the kernel lets through, once a hub has applied a map."""

import itertools
import socket
import struct
import subprocess
import time
from socket import SOCK_DGRAM

import pytest

from tests.patience import PATIENCE
from tests.unit.replicas.network.machines import (
    SERVICE,
    address_of,
    bound,
    has_mail,
    published,
    service,
    visit,
)
from zlayer_native.replicas.network import kernel, name_files
from zlayer_native.replicas.network.pings import MISSES_MAX

SHOP = {"shop": [1, 2]}


def test_only_members_of_a_common_network_connect(machines):
    node, _ = machines
    node.apply([1, 2, 3, 4], {"front": [1, 2], "back": [2, 3], "other": [4]}, services=service(2))
    for source, target in itertools.permutations([1, 2, 3, 4], 2):
        seen = visit(node.replica(source), (address_of(target), 80), node.replica(target))
        assert seen == (address_of(source) if {source, target} in ({1, 2}, {2, 3}) else "refused")
    by_name = [visit(node.replica(fence), (SERVICE, 80), node.replica(2)) for fence in (1, 2, 4)]
    assert by_name == [address_of(1), node.node["hub"], "refused"]
    node.apply([1, 2], SHOP, services=service())
    assert visit(node.replica(1), (SERVICE, 80), node.replica(2)) == "refused"


def test_the_host_and_outsiders_reach_only_what_is_for_them(machines):
    node, outsider = machines
    ports = [published(8080), published(9000, address="127.0.0.1")]
    node.apply([1, 2], SHOP, published=ports, routed=[{"address": address_of(1), "port": 81}])
    web, host = node.replica(1), node.node["host"]
    outsider.run(f"ip route add 10.199.0.0/16 via {node.address}")
    assert visit(web, (outsider.address, 80), outsider.host) == node.address
    assert visit(outsider.host, (node.address, 8080), web) == outsider.address
    assert visit(node.replica(2), (node.address, 8080), web) == host
    assert visit(node.host, ("127.0.0.1", 9000), web) == host
    assert visit(node.host, (address_of(1), 81), web, 81) == host
    assert visit(node.host, (address_of(1), 80), web) == "refused"
    assert visit(outsider.host, (node.address, 9000), web) == "refused"
    assert visit(node.replica(2), (host, 9000), web) == "refused"
    node.run("nft flush ruleset")
    assert visit(outsider.host, (address_of(1), 81), web, 81) == "refused"
    assert visit(outsider.host, (node.node["hub"], 9000), web) == "refused"
    node.again()
    assert visit(outsider.host, (node.address, 8080), web) == outsider.address


def test_a_false_source_address_gets_nowhere(machines):
    node, outsider = machines
    node.apply([1, 2, 3], {"shop": [1, 2, 9], "other": [3]})
    outsider.run(f"ip route add 10.199.0.0/16 via {node.address}")
    node.run("nft flush ruleset")
    with bound(node.replica(2), 53, SOCK_DGRAM) as receiver:
        for place, claimed in itertools.product(
            [node.replica(3), node.host, outsider.host], [1, 9]
        ):
            with bound(place, 0, SOCK_DGRAM, address_of(claimed)) as sender:
                sender.sendto(b"false", (address_of(2), 53))
        with bound(node.replica(1), 0, SOCK_DGRAM, address_of(1)) as sender:
            sender.sendto(b"true", (address_of(2), 53))
        assert (receiver.recv(9), has_mail(receiver)) == (b"true", False)


def test_a_raw_socket_cannot_forge_a_source_address(machines):
    node, _ = machines
    node.apply([1, 2, 3], {"shop": [1, 2, 3]})
    with bound(node.replica(2), 53, SOCK_DGRAM) as receiver, kernel.inside(node.replica(3)):
        with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
            for claimed in (address_of(1), node.node["host"], "192.0.2.2", address_of(3)):
                addresses = socket.inet_aton(claimed) + socket.inet_aton(address_of(2))
                header = struct.pack("!B7xBB2x", 0x45, 64, socket.IPPROTO_UDP) + addresses
                raw.sendto(header + struct.pack("!4H", 5000, 53, 8, 0), (address_of(2), 0))
        assert (receiver.recvfrom(9)[1][0], has_mail(receiver)) == (address_of(3), False)


def test_an_address_that_is_given_again_inherits_no_flow(machines):
    node, outsider = machines
    node.apply([1, 2], SHOP)
    with bound(node.replica(2), 53, SOCK_DGRAM) as db, bound(outsider.host, 53, SOCK_DGRAM) as far:
        with bound(node.replica(1), 5000, SOCK_DGRAM) as former:
            for receiver, address in ((db, address_of(2)), (far, outsider.address)):
                former.sendto(b"?", (address, 53))
                receiver.sendto(b"!", receiver.recvfrom(9)[1])
                assert former.recv(9) == b"!"
        node.apply([2], {"shop": [2]})
        replicas = [*node.map["replicas"], {"fence": 7, "address": address_of(1)}]
        node.apply([], {"shop": [2], "other": [1]}, replicas=replicas)
        with bound(node.replica(7), 5000, SOCK_DGRAM) as heir:
            heir.sendto(b"?", (address_of(2), 53))
            db.sendto(b"!", (address_of(1), 5000))
            far.sendto(b"!", (node.address, 5000))
            assert (has_mail(db), has_mail(heir)) == (False, False)


def test_a_udp_sender_follows_the_service_and_tcp_may_finish_unless_it_is_lost(machines):
    node, outsider = machines
    everyone = [1, 2, 3]
    node.apply(everyone, {"shop": everyone}, services=service(2))
    with (
        bound(node.replica(1), 0, SOCK_DGRAM) as inner,
        bound(outsider.host, 0, SOCK_DGRAM) as outer,
        bound(node.replica(2), 80) as listener,
        bound(node.replica(1)) as client,
    ):
        listener.listen()
        client.connect((SERVICE, 80))
        outer.sendto(b"before it is published", (node.address, 8125))
        for fence in (2, 3):
            ports = [published(8125, fence, udp=True)]
            node.apply(everyone, {"shop": everyone}, services=service(fence), published=ports)
            outer.sendto(b"", (node.address, 8125))
            node.again()
            with bound(node.replica(fence), 80, SOCK_DGRAM) as receiver:
                inner.sendto(b"inner", (SERVICE, 80))
                outer.sendto(b"outer", (node.address, 8125))
                assert {receiver.recv(9), receiver.recv(9)} == {b"inner", b"outer"}
        client.send(b"still")
        with listener.accept()[0] as accepted:
            assert accepted.recv(9) == b"still"
            node.apply(everyone, {"shop": everyone}, services=service(3), lost=[address_of(2)])
            with pytest.raises(ConnectionResetError):
                client.recv(9)


@pytest.mark.parametrize(
    "firewall",
    [
        "iptables-nft -P FORWARD DROP",
        "iptables-legacy -P FORWARD DROP",
        "nft 'table inet own { chain f { type filter hook forward priority 0; policy drop; }; }'",
        "iptables-nft -A FORWARD -j REJECT --reject-with icmp-host-prohibited",
        "iptables-legacy -N no; iptables-legacy -A no -j DROP; iptables-legacy -A FORWARD -j no",
        (
            "nft 'table inet own { chain no { meta l4proto tcp reject with tcp reset;"
            ' counter log prefix "no: " drop comment "the rest"; };'
            " chain f { type filter hook forward priority 0; jump no; }; }'"
        ),
    ],
)
def test_another_firewall_is_passed_and_left_as_it_was(machines, firewall):
    node, outsider = machines
    state = (
        "nft -s list ruleset; iptables-legacy -S; ip -4 address; ip route;"
        " cat /proc/sys/net/ipv4/conf/*/forwarding"
    )
    before = node.run(f"{firewall}; {state}")
    node.apply([1], {"shop": [1]}, published=[published(8080)])
    during = node.run(state)
    node.restart()
    assert node.run(state) == during
    assert visit(outsider.host, (node.address, 8080), node.replica(1)) == outsider.address
    assert visit(node.replica(1), (outsider.address, 80), outsider.host) == node.address
    node.apply([], {}, node=None)
    assert node.run(state) == before
    assert not any([node.places.folder.exists(), node.places.hub.exists(), node.places.fences()])


def test_a_later_denial_wins(machines):
    node, outsider = machines
    node.run("iptables-nft -P FORWARD DROP")
    node.apply([1], {"shop": [1]}, published=[published(8080)])
    node.run("iptables-nft -A FORWARD -p tcp -j REJECT --reject-with tcp-reset")
    node.again()
    assert visit(outsider.host, (node.address, 8080), node.replica(1)) == "refused"


def test_a_bridge_of_the_host_still_passes_the_traffic_of_its_guests(machines):
    node, outsider = machines
    guest = node.host.with_name(f"guest-{node.host.name}")
    filters_bridges = kernel.sysctl("bridge/bridge-nf-call-iptables")
    if not filters_bridges.exists():
        pytest.skip("needs br_netfilter")
    kernel.make_namespace(guest)
    try:
        node.run(
            f"ip link add br0 up type bridge; ip address flush eth0; ip link set eth0 master br0;"
            f" ip address add {node.address}/24 dev br0; echo 1 >{filters_bridges};"
            f" ip link add tap0 up master br0 type veth peer name eth0 netns {guest.name}"
        )
        with kernel.inside(guest):
            kernel.ip("address add 192.0.2.7/24 dev eth0", "link set eth0 up")
        node.apply([1], {"shop": [1]}, published=[published(8080)])
        assert visit(outsider.host, ("192.0.2.7", 80), guest) == outsider.address
        assert visit(guest, (outsider.address, 80), outsider.host) == "192.0.2.7"
        assert visit(guest, (node.address, 8080), node.replica(1)) == "192.0.2.7"
        # Behind a link of its own, the guest would need the host as a router.
        node.run("ip link set tap0 nomaster; ip address add 198.51.100.1/24 dev tap0")
        with kernel.inside(guest):
            kernel.ip("address add 198.51.100.7/24 dev eth0")
        outsider.run(f"ip route add 198.51.100.0/24 via {node.address}")
        with (
            bound(guest, 53, SOCK_DGRAM) as receiver,
            bound(outsider.host, 0, SOCK_DGRAM) as sender,
        ):
            sender.sendto(b"routed", ("198.51.100.7", 53))
            assert not has_mail(receiver)
    finally:
        kernel.remove_namespace(guest)


def test_a_port_of_the_host_is_not_taken_over_and_a_published_one_is_held(machines):
    node, outsider = machines
    with bound(node.host, 2222) as sshd, bound(outsider.host) as client:
        sshd.listen()
        outcome = node.apply([1, 2], SHOP, published=[published(2222), published(8080, 2)])
        client.connect((node.address, 2222))
        sshd.accept()[0].close()
    assert [*outcome.refusals] == [1]
    assert "published port 2222 is in use" in outcome.refusals[1]
    assert ":8080" in node.run("ss -Hltn")


def test_a_wrong_address_and_the_tunnels_port_are_refused_and_close_nothing(machines):
    node, outsider = machines
    ports = [published(8080), published(8080, 2, address="192.0.2.99")]
    ports += [published(3672, 3, udp=True), published(8080, 4, address=node.address)]
    refusals = node.apply([1, 2], SHOP, published=ports).refusals
    assert [*refusals] == [2, 3]
    assert "no address 192.0.2.99" in refusals[2]
    assert visit(outsider.host, (node.address, 8080), node.replica(1)) == outsider.address


def test_a_range_that_overlaps_a_route_makes_nothing(machines):
    node, _ = machines
    node.run("ip route add 10.0.0.0/8 dev eth0")
    with pytest.raises(OSError, match=r"overlaps the route 10\.0\.0\.0/8 on eth0"):
        node.apply([1], {"shop": [1]})
    assert not any([node.places.folder.exists(), node.places.hub.exists(), node.places.fences()])


def test_a_resolver_on_the_hosts_loopback_is_reached(machines, monkeypatch):
    node, _ = machines
    monkeypatch.setattr(name_files, "_read", lambda _: "nameserver 127.0.0.1\n")
    node.run("iptables-nft -P INPUT DROP")
    node.apply([1], {"shop": [1]})
    _, server = node.places.resolver_file.read_text().split()
    with (
        bound(node.host, 53, SOCK_DGRAM, "127.0.0.1") as resolver,
        bound(node.replica(1), 0, SOCK_DGRAM) as client,
    ):
        client.sendto(b"?", (server, 53))
        resolver.sendto(b"!", resolver.recvfrom(9)[1])
        assert client.recvfrom(9) == (b"!", (server, 53))


def test_a_running_replica_gets_its_network_back_after_the_namespaces_were_deleted(machines):
    node, outsider = machines
    node.apply([1], {"shop": [1]})
    with kernel.inside(node.replica(1)):
        program = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
    with program:
        kernel.remove_namespace(node.replica(1))
        kernel.remove_namespace(node.places.hub)
        while node.places.name in node.run("ip link"):
            time.sleep(0.02)
        assert node.again(alive={1: program.pid}).attached
        assert node.replica(1).samefile(f"/proc/{program.pid}/ns/net")
        assert visit(node.replica(1), (outsider.address, 80), outsider.host) == node.address


def test_a_tunnel_carries_only_its_network_and_its_silence_is_reported(machines):
    first, second = machines
    # The first node believes that replica 3 is in its network. The second knows better.
    first.apply([1], {"shop": [1, 2, 3]}, services=service(2), peers=[second.as_peer(2, 3)])
    assert not second.apply([2, 3], {**SHOP, "other": [3]}, peers=[first.as_peer(1)]).faults
    assert visit(first.replica(1), (SERVICE, 80), second.replica(2)) == address_of(1)
    assert visit(first.replica(1), (address_of(3), 80), second.replica(3), secs=0.3) == "silent"
    assert not first.restart().faults
    assert visit(first.replica(1), (SERVICE, 80), second.replica(2)) == address_of(1)
    second.run("iptables-nft -A INPUT -p udp -m length --length 1400: -j DROP")
    outcomes = [first.again() for _ in range(MISSES_MAX + 2)]
    assert f"the tunnel to {second.address} carries nothing" in outcomes[-1].faults[1]
    second.run("iptables-nft -F")
    deadline = time.monotonic() + PATIENCE
    while first.again().faults:
        assert time.monotonic() < deadline


def test_a_peer_has_to_answer_again_once_it_has_a_new_replica(machines):
    first, second = machines

    def wait_until_confirmed():
        deadline = time.monotonic() + PATIENCE
        while first.again(is_check=False).unanswered:
            assert time.monotonic() < deadline
            time.sleep(0.05)

    # No replica relies on a peer whose lease has expired, but the leader asks about it.
    lost_peer = {**second.as_peer(2), "fences": []}
    second.apply([2], SHOP, peers=[first.as_peer(1)])
    assert first.apply([1], SHOP, peers=[lost_peer]).unanswered == {second.node["hub"]: 0}
    wait_until_confirmed()
    first.again()  # The answer to this ping is older than replica 3.
    second.run("iptables-nft -A INPUT -p udp -j DROP")
    first.apply([1], SHOP, peers=[{**lost_peer, "replicas": [address_of(2), address_of(3)]}])
    assert second.node["hub"] in first.again().unanswered
    second.run("iptables-nft -F")
    wait_until_confirmed()

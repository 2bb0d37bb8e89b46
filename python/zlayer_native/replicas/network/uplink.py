"""Connects the host to its hub, the network namespace that routes private traffic.

The link carries outbound traffic, and inbound traffic to published ports. All calls block.
"""

import ipaddress
import socket
from collections.abc import Iterable, Sequence

from zlayer_native.replicas.network import conntrack, firewalls, kernel
from zlayer_native.replicas.network.forwarding import Forwarding
from zlayer_native.replicas.network.places import UPLINK, Places
from zlayer_native.replicas.network.rules import LoopbackPort, host_rules, is_on_loopback, range_of
from zlayer_native.replicas.network.support import routes, run
from zlayer_native.system.network.own_addresses import is_own
lazy from zlayer_native.model.generated.network_map import NetworkMap, NodeAddresses
lazy from zlayer_native.model.generated.spec import PublishedPort


class Uplink:
    """One daemon's network interface, nftables table and forwarding settings on its host."""

    def __init__(self, places: Places, mtu: int) -> None:
        self._places, self._link, self._mtu = places, places.name, mtu
        self._forwarding = Forwarding(places)
        self._rules = ""
        #: The generation of the host's nftables when they were last inspected.
        self._generation: int | None = None
        self._has_stale_flows = False
        #: Whether the link was created for the first rules, and so has carried no flow yet.
        self._is_unused = False
        self._metric: int | None = None
        #: The chains that deny by default in spite of our rules, for each kind of firewall.
        self._obstacles: dict[str, list[firewalls.Chain]] = {}
        #: The directions in which the obstacles have let no connection through.
        self._blocked: list[str] = []

    def connect(self, node: NodeAddresses, *, is_ingress: bool) -> None:
        """Create and configure the link, unless it is up to date."""
        link, host, hub = self._link, node["host"], node["hub"]
        packed = ipaddress.IPv4Address(host).packed
        # If daemons share a machine, prefer the hub of an ingress, which can reach all routes.
        metric = int.from_bytes(packed[2:]) + (0 if is_ingress else 1 << 16)
        if metric == self._metric and any(name == link for name, _ in routes()):
            return
        # Set the MAC address ourselves, so that udev doesn't change it while the hub uses it.
        pair = f"address 02:7a:{packed.hex(':')} type veth peer name {UPLINK} netns {link}"
        exists = link in kernel.links()
        self._is_unused = not (exists or self._rules)
        kernel.ip(
            *([] if exists else [f"link add {link} {pair}"]),
            f"link set {link} mtu {self._mtu} up",
            f"address replace {host} peer {hub} dev {link}",
            f"route replace {range_of(node)} via {hub} dev {link} src {host} metric {metric}",
        )
        kernel.sysctl(f"ipv4/conf/{link}/route_localnet").write_text("1")
        with kernel.inside(self._places.hub):
            kernel.ip(
                "link set lo up",
                f"address replace {hub} dev lo",
                f"link set {UPLINK} mtu {self._mtu} up",
                f"route replace {host} dev {UPLINK}",
                f"route replace default via {host}",
            )
        self._metric = metric

    def translate(
        self,
        node: NodeAddresses,
        published: Sequence[PublishedPort],
        loopback: Sequence[LoopbackPort],
        *,
        is_check: bool,
    ) -> None:
        """Update the host's rules. With `is_check`, also restore rules that others have removed."""
        is_check = is_check or not self._rules
        generation = kernel.rules_generation()
        may_have_changed = is_check and generation != self._generation
        links = self._forwarding.survey()
        rules = host_rules(self._link, node, published, loopback, links)
        if rules != self._rules or (may_have_changed and not self._has_rules()):
            kernel.load_rules(rules)
            self._rules = rules
            # Looking for stale flows takes milliseconds even if the host tracks none.
            self._has_stale_flows = bool(published) or not self._is_unused
        self._forwarding.turn_on(links)
        # The node's first replica waits for the first round, so the watcher starts in the next.
        if links.borrowed and not self._is_unused:
            self._forwarding.keep_watcher()
        self._is_unused = False
        if may_have_changed:
            self._let_through("nftables", firewalls.nftables_chains())
            self._generation = generation
        if is_check:
            self._let_through("legacy", firewalls.legacy_chains())
            # Report blocked connections only if a default denial could not be overridden. An
            # explicit denial is deliberate, and raises no alarm.
            has_obstacle = any(self._obstacles.values())
            self._blocked = firewalls.blocked_directions(self._link) if has_obstacle else []
        if self._has_stale_flows:
            _forget_stale_flows(node, published)
            self._has_stale_flows = False

    def faults(self, network_map: NetworkMap) -> dict[int, str]:
        """Return a fault, by fence, for each replica that the host's firewall cuts off."""
        fences: list[int] = []
        if "outbound" in self._blocked:
            fences = [replica["fence"] for replica in network_map["replicas"]]
        elif "inbound" in self._blocked:
            for port in network_map["published"]:
                if not is_on_loopback(port["declared"]):
                    fences += port["fences"]
        if not fences:
            return {}
        obstacles = self._obstacles.get("nftables", ())
        return dict.fromkeys(fences, firewalls.describe_block(self._link, self._blocked, obstacles))

    def remove(self, node: NodeAddresses | None) -> None:
        """Undo all changes to the host. `node` has the addresses that were in use, if known."""
        self._rules, self._metric, self._generation = "", None, None
        if self._link in kernel.links():
            kernel.ip(f"link delete {self._link}")
        self._forwarding.restore()
        firewalls.withdraw(self._link)
        kernel.load_rules(f"add table ip {self._link}\ndelete table ip {self._link}\n")
        if node:
            _forget_stale_flows(node, ())

    def _let_through(self, kind: str, chains: Iterable[firewalls.Chain]) -> None:
        obstacles = firewalls.let_through(self._link, chains)
        if obstacles != self._obstacles.get(kind, []):
            kernel.load_rules(self._rules)  # Reset the counters, which describe the old firewall.
            self._obstacles[kind] = obstacles

    def _has_rules(self) -> bool:
        try:
            return "masquerade" in run("nft", "list", "chain", "ip", self._link, "leave")
        except OSError:
            return False


def _forget_stale_flows(node: NodeAddresses, published: Sequence[PublishedPort]) -> None:
    """Forget the host's flows that the current rules would translate differently.

    They began while our rules were missing, or before a port was published or withdrawn. An
    established TCP connection is left to finish.
    """
    hub = node["hub"]
    for flow in conntrack.flows([hub], {port["port"] for port in published}):
        if flow.is_connected:
            continue
        is_published = any(_is_sent_to(port, flow) for port in published)
        if flow.is_translated:
            is_stale = flow.server.address == hub and not is_published
        else:
            is_stale = flow.client.address == hub or (is_published and is_own(flow.server.address))
        if is_stale:
            conntrack.forget(flow)


def _is_sent_to(port: PublishedPort, flow: conntrack.Flow) -> bool:
    return (
        flow.protocol == (socket.IPPROTO_UDP if port.get("udp") else socket.IPPROTO_TCP)
        and flow.client.peer_port == port["port"]
        and port.get("address") in (None, flow.client.peer_address)
    )

"""Generates the nftables rules for a node's map. They contain no user-chosen names.

    replica ──veth──┐
    replica ──veth──┤ hub ├──WireGuard── other nodes' hubs
       host ──veth──┘

The hub's rules alone decide who reaches whom. The host's only translate addresses, so their loss
opens no private port.
"""

import ipaddress
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from zlayer_native.replicas.network.forwarding_watcher import ROUTING_SET
from zlayer_native.replicas.network.places import REPLICA_LINK, UPLINK
lazy from zlayer_native.model.generated.network_map import NetworkMap, NodeAddresses
lazy from zlayer_native.model.generated.spec import PublishedPort
lazy from zlayer_native.replicas.network.forwarding import HostLinks

#: Masks for the conntrack mark of a flow in the hub: the last 16 bits of the replica's address, and
#: one bit that is set for UDP.
_NUMBER, _UDP = 0xFFFF, 0x10000
#: In the hub, the mark of a TCP connection whose next packet is answered with a reset.
RESET_MARK = 0x20000

_FROM_REPLICA = f'iifname "{REPLICA_LINK}*"'
_FROM_HOST = f'iifname "{UPLINK}"'
_TO_HOST = f'oifname "{UPLINK}"'
_LOOPBACK = "127.0.0.0/8"
#: Applied to a SYN, this makes the other end send segments that fit the host's links.
_CLAMP_MSS = "tcp option maxseg size set rt mtu"
#: The kernel confirms a flow once its first packet has passed all filters.
_NOT_YET_PASSED = "ct status & confirmed == 0"


class LoopbackPort(NamedTuple):
    """A port on the node's loopback that replicas reach at the host's private address."""

    address: str
    port: int


def range_of(node: NodeAddresses) -> str:
    """Return the range of all private addresses."""
    return str(ipaddress.IPv4Network((node["hub"], 16), strict=False))


def hub_rules(network_map: NetworkMap, node: NodeAddresses, lingering: Collection[str]) -> str:
    """Return the script that replaces all rules of the hub.

    `lingering` are addresses that have left the map, and may finish their TCP connections.
    """
    private, host = range_of(node), node["host"]
    local = [replica["address"] for replica in network_map["replicas"]]
    known = _set([node["hub"], *sorted(_members(network_map))])
    refuse = [
        # The ingress may know of a new replica before the network map does, so drop instead of
        # rejecting: the sender then retries.
        f"{_FROM_HOST} ip saddr {host} ip daddr != {known} drop",
        # Another node may have a newer map. Drop silently, so that its replica retries.
        f'iifname != "{REPLICA_LINK}*" iifname != "{UPLINK}" drop',
        "meta l4proto tcp reject with tcp reset",
        "reject",
    ]
    sources = [
        "fib saddr . iif oif missing drop",
        f"{_FROM_HOST} ip saddr {private} ip saddr != {host} drop",
    ]
    forward = [
        "ct state invalid drop",
        f"ct mark {RESET_MARK} meta l4proto tcp reject with tcp reset",
        "ct state new jump note",
        # Without a tunnel, the default route would send a packet for another node's private address
        # to the host, unencrypted.
        f"{_TO_HOST} ip daddr {private} ip daddr != {host} goto refuse",
        *_accept_rules(network_map, host),
        *_with_set("ip saddr {} meta l4proto tcp ct state established accept", sorted(lingering)),
        # An ended replica needs acknowledgements, but reads no more data.
        *_with_set(
            "ip daddr {} tcp flags & psh == 0 ct state established accept", sorted(lingering)
        ),
        "goto refuse",
    ]
    numbers = [f"{address} : {_number(address)}" for address in sorted(_members(network_map))]
    note = [
        *_with_set("ct mark set ip saddr map {}", numbers),
        *_with_set("ct mark set ip daddr map {}", numbers),
        f"meta l4proto udp ct mark set ct mark or {_UDP}",
    ]
    to_itself = [f"{address} . {address}" for address in local]
    leave = [
        f"{_TO_HOST} snat to {node['hub']}",
        *_with_set(f"ip saddr . ip daddr {{}} snat to {node['hub']}", to_itself),
    ]
    chains = {
        "refuse": ("", refuse),
        "note": ("", note),
        "sources": ("filter hook prerouting priority -300", sources),
        "arrive": ("nat hook prerouting priority -100", [*_translations(network_map, node)]),
        "own": ("filter hook input priority 0", ["meta l4proto icmp accept", "goto refuse"]),
        "pass": ("filter hook forward priority 0", forward),
        "leave": ("nat hook postrouting priority 100", leave),
    }
    return _table("zlayer", chains)


def _accept_rules(network_map: NetworkMap, host: str) -> Iterator[str]:
    """Yield the accept rules. They check every packet, so a reused address inherits no flows."""
    for network in network_map["networks"].values():
        yield from _with_set("ip saddr {} ip daddr {} accept", network["members"])
    local = [replica["address"] for replica in network_map["replicas"]]
    yield from _with_set(f"ip saddr {{}} {_TO_HOST} accept", local)
    yield f"{_FROM_HOST} ct direction reply accept"
    yield f"{_FROM_HOST} ct status dnat accept"
    nodes = _set([host, *(peer["node"]["host"] for peer in network_map["peers"])])
    routed = [f"{route['address']} . {route['port']}" for route in network_map["routed"]]
    yield from _with_set(f"ip saddr {nodes} ip daddr . tcp dport {{}} accept", routed)
    yield f"ip daddr {nodes} ct direction reply accept"


def _translations(network_map: NetworkMap, node: NodeAddresses) -> Iterator[str]:
    for service in network_map["services"]:
        if targets := service["targets"]:
            yield f"{_FROM_REPLICA} ip daddr {service['address']} dnat to {_any_of(targets)}"
    for port in network_map["published"]:
        if targets := [f"{target['address']} . {target['port']}" for target in port["targets"]]:
            source = f"ip saddr {node['host']} " if is_on_loopback(port["declared"]) else ""
            yield (
                f"{_FROM_HOST} {source}ip daddr {node['hub']} {_match(port['declared'])}"
                f" dnat ip addr . port to {_any_of(targets)}"
            )


def flows_of(addresses: Iterable[str]) -> Iterator[tuple[int, int]]:
    """Yield the conntrack mark and mask of the flows to each address, and from it outwards."""
    return ((_number(address), _NUMBER) for address in addresses)


def stale_udp_flows(before: NetworkMap, after: NetworkMap) -> Iterator[tuple[int, int]]:
    """Yield the conntrack mark and mask of the UDP flows to replicas that are no longer targets.

    A TCP connection may finish at a replica that gets no new ones, but a UDP flow would stay there
    forever.
    """
    for address in {address for _, address in _targets(before) - _targets(after)}:
        yield _number(address) | _UDP, _NUMBER | _UDP


def host_rules(
    link: str,
    node: NodeAddresses,
    published: Sequence[PublishedPort],
    loopback: Iterable[LoopbackPort],
    links: HostLinks,
) -> str:
    """Return the script that replaces our table on the host, which is named after `link`."""
    host, hub = node["host"], node["hub"]

    def to_hub(port: PublishedPort) -> str:
        destination = f"ip daddr {address} " if (address := port.get("address")) else ""
        return f"{_match(port)} {destination}fib daddr type local dnat to {hub}"

    arrive = [
        f'iifname "{link}" ip daddr {host} meta l4proto {{ tcp, udp }} th dport {port}'
        f" dnat to {address}"
        for address, port in loopback
    ]
    arrive += [f"ip daddr != {_LOOPBACK} {to_hub(port)}" for port in published]
    inbound, outbound = f'oifname "{link}" ct status dnat', f'iifname "{link}"'
    opening = [
        f"{outbound} {_CLAMP_MSS}",
        f'oifname "{link}" {_CLAMP_MSS}',
        # `firewalls.blocked_directions` compares these counters with those after all filters.
        f'{inbound} {_NOT_YET_PASSED} counter comment "inbound tried"',
        f'{outbound} {_NOT_YET_PASSED} counter comment "outbound tried"',
    ]
    forward = [
        "tcp flags & syn == syn jump opening",
        f'oifname "{link}" ct direction reply accept',
        f"{inbound} accept",
        f'oifname "{link}" drop',
        f"{outbound} accept",  # This only spares our packets the look-ups of the next rules.
        *_no_routing(links),
    ]
    leave = [
        f'{inbound} meta l4proto tcp fib saddr type != local counter comment "inbound passed"',
        f'ip saddr {hub} meta l4proto tcp counter comment "outbound passed"',
        f'oifname "{link}" ip saddr {{ {_LOOPBACK}, {hub} }} snat to {host}',
        f"ip saddr {hub} masquerade",
    ]
    chains = {
        "arrive": ("nat hook prerouting priority -101", arrive),
        "begin": ("nat hook output priority -101", [*map(to_hub, published)]),
        "opening": ("", opening),
        "pass": ("filter hook forward priority -1", forward),
        "leave": ("nat hook postrouting priority 99", leave),
    }
    return _table(link, chains, link_sets=[ROUTING_SET])


def _no_routing(links: HostLinks) -> Iterator[str]:
    """Yield the rules that keep our use of forwarding from making the host a router.

    They drop only what the kernel would drop without us: unicast packets to be routed that arrive
    on a link whose forwarding nobody else has turned on.
    """
    if links.borrowed:
        yield f"iif @{ROUTING_SET} accept"
        # Other settings than `forwarding` decide about these.
        yield "fib daddr type { broadcast, multicast } accept"
        # With br_netfilter, traffic between a bridge's own ports passes here too.
        same_link = _set(f"{index} . {index}" for index in links.borrowed)
        yield f'meta iifkind "bridge" iif . oif {same_link} accept'
        yield f"iif {_set(map(str, links.borrowed))} oif {_set(map(str, links.present))} drop"


def _table(
    name: str, chains: Mapping[str, tuple[str, Sequence[str]]], link_sets: Iterable[str] = ()
) -> str:
    """Return the script that replaces a table's rules. Its sets keep their elements."""
    lines = [f"add table ip {name}"]
    lines += [f"add set ip {name} {link_set} {{ type iface_index; }}" for link_set in link_sets]
    for chain, (hook, _) in chains.items():
        lines.append(f"add chain ip {name} {chain}" + (f" {{ type {hook}; }}" if hook else ""))
    lines.append(f"flush table ip {name}")
    for chain, (_, rules) in chains.items():
        lines += [f"add rule ip {name} {chain} {rule}" for rule in rules]
    return "\n".join([*lines, ""])


def _with_set(rule: str, items: Collection[str]) -> list[str]:
    """Replace each `{}` in a rule with a set. An empty set yields no rule."""
    return [rule.replace("{}", _set(items))] if items else []


def _set(items: Iterable[str]) -> str:
    return f"{{ {', '.join(items)} }}"


def _any_of(targets: Sequence[str]) -> str:
    numbered = (f"{index} : {target}" for index, target in enumerate(targets))
    return f"numgen inc mod {len(targets)} map {_set(numbered)}"


def _match(port: PublishedPort) -> str:
    return f"{'udp' if port.get('udp') else 'tcp'} dport {port['port']}"


def is_on_loopback(port: PublishedPort) -> bool:
    """Return whether a port is published only to the node's own processes."""
    return (port.get("address") or "").startswith("127.")


def _number(address: str) -> int:
    return int(ipaddress.IPv4Address(address)) & _NUMBER


def _members(network_map: NetworkMap) -> set[str]:
    return {member for network in network_map["networks"].values() for member in network["members"]}


def _targets(network_map: NetworkMap) -> set[tuple[str, str]]:
    """Return (service address or published port, target) for all targets."""
    services, ports = network_map["services"], network_map["published"]
    return {
        (service["address"], target) for service in services for target in service["targets"]
    } | {
        (_match(port["declared"]), target["address"])
        for port in ports
        for target in port["targets"]
    }

"""Lets our link's packets through the host's other firewalls, such as Docker's and ufw's.

A packet must pass every table, so accepting it in our own is not enough. Our rules go just before a
chain's default denial, which is its policy or a rule for all packets. What an administrator has
denied explicitly stays denied.
"""

import functools
import itertools
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from zlayer_native.replicas.network import netlink
from zlayer_native.replicas.network.firewall_chains import (
    Rule,
    Table,
    default_denial,
    ends_in_denial,
    read_iptables,
    read_nftables,
)
from zlayer_native.replicas.network.kernel import load_rules
from zlayer_native.replicas.network.places import PREFIX
from zlayer_native.replicas.network.support import find_program, run
from zlayer_native.system.files import presence

#: What to accept at each hook, in nftables and iptables syntax; `{}` stands for the name of our
#: network interface. Only our own NAT sends packets from that interface to the loopback.
_ACCEPTED = {
    "forward": [('iifname "{}"', "-i {}"), ('oifname "{}"', "-o {}")],
    "input": [('iifname "{}" ip daddr 127.0.0.0/8', "-d 127.0.0.0/8 -i {}")],
}
#: From linux/netfilter.h and linux/netfilter/nf_tables.h.
_FAMILIES, _HOOKS = {"inet": 1, "ip": 2}, {1: "input", 2: "forward"}
_GET_CHAINS, _TABLE, _NAME, _HOOK, _POLICY, _TYPE = 0xA04, 1, 3, 4, 5, 7
_HOOK_NUMBER, _DROP = 1, 0
_LEGACY = "iptables-legacy"
#: firewalld locks its table against other programs.
_LOCKED_TABLE = "firewalld"
#: The command that changes a setting of firewalld, and the setting that lets our packets through.
FIREWALLD_COMMAND = "firewall-cmd --permanent {} && firewall-cmd --reload"
TRUST_OUR_LINKS = f"--zone=trusted --add-interface={PREFIX}+"


class Chain(NamedTuple):
    """A chain that filters forwarded or incoming packets.

    `table_name` is the family and name of its table in nftables, and empty for iptables-legacy.
    """

    table_name: str
    name: str
    hook: str
    policy_drops: bool
    table: Table


def nftables_chains() -> Iterator[Chain]:
    """Yield the chains of nftables, which include those of iptables-nft."""

    @functools.cache
    def read(table: str) -> Table:
        return read_nftables(run("nft", "--handle", "--stateless", "--terse", "list table", table))

    # Ask the kernel, so that a host without a firewall starts no process for this.
    for family, number in _FAMILIES.items():
        for chain in [*map(netlink.attributes, netlink.dump(_GET_CHAINS, number))]:
            if _HOOK not in chain or _text(chain[_TYPE]) != "filter":
                continue
            hook = _HOOKS.get(int.from_bytes(netlink.attributes(chain[_HOOK])[_HOOK_NUMBER]))
            if hook and not _text(chain[_TABLE]).startswith(PREFIX):
                table = f"{family} {_text(chain[_TABLE])}"
                policy_drops = int.from_bytes(chain[_POLICY]) == _DROP
                yield Chain(table, _text(chain[_NAME]), hook, policy_drops, read(table))


def legacy_chains() -> Iterator[Chain]:
    """Yield the chains of iptables-legacy, if the host uses it."""
    tables = Path("/proc/thread-self/net/ip_tables_names")
    if find_program(_LEGACY) and presence.exists(tables) and "filter" in tables.read_text().split():
        listing = run(_LEGACY, "-w", "-S")
        table = read_iptables(listing)
        for hook in _ACCEPTED:
            yield Chain("", hook.upper(), hook, f"-P {hook.upper()} DROP\n" in listing, table)


def let_through(link: str, chains: Iterable[Chain]) -> list[Chain]:
    """Add our rules where they are missing, or no longer just before the default denial.

    Returns the obstacles: the chains that may still deny our forwarded packets by default.
    """
    obstacles = []
    for chain in chains:
        rules = chain.table.get(chain.name, ())
        end = None
        if _LOCKED_TABLE not in chain.table_name:
            end = default_denial(chain.table, chain.name, policy_drops=chain.policy_drops)
        if chain.hook == "forward" and ends_in_denial(chain.table, rules[:end]):
            obstacles.append(chain)
        if end is not None:
            earlier = reversed(rules[:end])
            in_place = itertools.takewhile(lambda rule: rule.action == "ours", earlier)
            if len(_own_rules(link, in_place)) != len(_ACCEPTED[chain.hook]):
                _move_rules(link, chain, end)
    return obstacles


def withdraw(link: str) -> None:
    """Remove our rules."""
    for chain in (*nftables_chains(), *legacy_chains()):
        _move_rules(link, chain, None)


def blocked_directions(link: str) -> list[str]:
    """Return `inbound` or `outbound` if TCP connections were tried that way, and none got through.

    This covers the time since our rules were last loaded, whatever the kind of firewall.
    """
    listing = run("nft", "list", "table", "ip", link)
    seen = re.findall(r'counter packets [1-9]\d* bytes \d+ comment "([^"]+)"', listing)
    directions = ("inbound", "outbound")
    return [way for way in directions if f"{way} tried" in seen and f"{way} passed" not in seen]


def describe_block(link: str, directions: Iterable[str], obstacles: Iterable[Chain] = ()) -> str:
    """Return the message for `blocked_directions`."""
    denial = f"has denied all {' and '.join(directions)} TCP connections of private networks"
    if any(map(_is_unprepared_firewalld, obstacles)):
        command = FIREWALLD_COMMAND.format(TRUST_OUR_LINKS)
        return f"firewalld {denial}: on that node, run `{command}`"
    return f"the host's firewall {denial}: let it forward packets from and to the link {link}"


def _is_unprepared_firewalld(chain: Chain) -> bool:
    """Whether a chain belongs to a firewalld that has our links in none of its zones."""
    rules = itertools.chain.from_iterable(chain.table.values())
    return _LOCKED_TABLE in chain.table_name and not any(PREFIX in rule.text for rule in rules)


def _move_rules(link: str, chain: Chain, index: int | None) -> None:
    """Delete our rules from a chain, and add them before the rule at `index` unless it is None."""
    rules = chain.table.get(chain.name, ())
    old = _own_rules(link, rules)
    if chain.table_name:
        place = f"{chain.table_name} {chain.name}"
        lines = [f"delete rule {place} handle {rule.number}\n" for rule in old]
        if index is not None:
            verb = f"add rule {place}"
            if index < len(rules):
                verb = f"insert rule {place} position {rules[index].number}"
            # Keep the rules this simple, or iptables can no longer read the chain.
            for match, _ in _ACCEPTED[chain.hook]:
                lines.append(f"{verb} {match.format(link)} counter accept\n")
        if lines:
            load_rules("".join(lines))
        return
    for rule in old:
        run(_LEGACY, "-w", "-D", chain.name, *rule.text.split())
    if index is not None:
        position = str(index + 1 - len(_own_rules(link, rules[:index])))
        for _, match in _ACCEPTED[chain.hook]:
            words = f"{match.format(link)} -j ACCEPT".split()
            run(_LEGACY, "-w", "-I", chain.name, position, *words)


def _text(attribute: bytes) -> str:
    return attribute.rstrip(b"\0").decode(errors="replace")


def _own_rules(link: str, rules: Iterable[Rule]) -> list[Rule]:
    return [rule for rule in rules if rule.action == "ours" and link in rule.text]

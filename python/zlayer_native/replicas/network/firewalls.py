"""Lets our link's packets through the host's other firewalls, such as Docker's and ufw's.

A packet must pass every table, so accepting it in our own is not enough. Our rules go at the end of
each chain whose policy is to drop: what an administrator has denied explicitly stays denied.
"""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.replicas.network.kernel import load_rules
from zlayer_native.replicas.network.places import PREFIX
from zlayer_native.replicas.network.support import find_program, run

#: What to accept at each hook, in nftables and iptables syntax; `{}` stands for the name of our
#: network interface. Only our own NAT sends packets from that interface to the loopback.
_ACCEPTED = {
    "forward": [('iifname "{}"', "-i {}"), ('oifname "{}"', "-o {}")],
    "input": [('iifname "{}" ip daddr 127.0.0.0/8', "-d 127.0.0.0/8 -i {}")],
}
_LEGACY = "iptables-legacy"

Chain = Mapping[str, Any]


def list_chains() -> list[Chain]:
    """Return the chains of all tables."""
    listed = json.loads(run("nft", "--json", "list", "chains"))["nftables"]
    return [item["chain"] for item in listed if "chain" in item]


def let_through(link: str, chains: Sequence[Chain]) -> None:
    """Add our rules where they are missing, or are no longer last."""
    for hook, place in _filters([chain for chain in chains if chain.get("policy") == "drop"]):
        rules = _rules(place)
        last = itertools.takewhile(lambda rule: f'"{PREFIX}' in rule[0], reversed(rules))
        if len(_deletions(link, place, last)) != len(_ACCEPTED[hook]):
            # Keep the rules this simple, or iptables can no longer read the chain.
            matches = (match.format(link) for match, _ in _ACCEPTED[hook])
            added = [f"add rule {place} {match} counter accept\n" for match in matches]
            load_rules("".join([*_deletions(link, place, rules), *added]))
    listed = _legacy_rules()
    for chain, rule in _own_legacy_rules(link):
        if f"-P {chain} DROP" in listed and f"-A {rule}" not in listed:
            run(_LEGACY, "-w", "-A", *rule.split())


def withdraw(link: str, chains: Sequence[Chain]) -> None:
    """Remove our rules."""
    for _, place in _filters([chain for chain in chains if chain["table"] != link]):
        if deletions := _deletions(link, place, _rules(place)):
            load_rules("".join(deletions))
    listed = _legacy_rules()
    for _, rule in _own_legacy_rules(link):
        if f"-A {rule}" in listed:
            run(_LEGACY, "-w", "-D", *rule.split())


def _filters(chains: Sequence[Chain]) -> Iterator[tuple[str, str]]:
    for chain in chains:
        if chain["family"] in ("ip", "inet") and chain.get("hook") in _ACCEPTED:
            yield chain["hook"], f"{chain['family']} {chain['table']} {chain['name']}"


def _rules(place: str) -> list[tuple[str, str]]:
    """Return the text and the handle of each rule of a chain."""
    return re.findall(r"\t\t(.*) # handle (\d+)", run("nft", "--handle", f"list chain {place}"))


def _deletions(link: str, place: str, rules: Iterable[tuple[str, str]]) -> list[str]:
    our_rule = re.compile(
        rf'[io]ifname "{link}" (ip daddr 127\S+ )?counter packets \d+ bytes \d+ accept'
    )
    return [
        f"delete rule {place} handle {handle}\n" for text, handle in rules if our_rule.match(text)
    ]


def _legacy_rules() -> list[str]:
    tables = Path("/proc/thread-self/net/ip_tables_names")
    is_used = find_program(_LEGACY) and tables.exists() and "filter" in tables.read_text().split()
    return run(_LEGACY, "-w", "-S").splitlines() if is_used else []


def _own_legacy_rules(link: str) -> Iterator[tuple[str, str]]:
    for hook, matches in _ACCEPTED.items():
        for _, match in matches:
            yield hook.upper(), f"{hook.upper()} {match.format(link)} -j ACCEPT"

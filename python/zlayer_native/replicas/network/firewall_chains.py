"""Reads the listings of nftables and iptables, and finds the place for our rules in a chain."""

import re
from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple

from zlayer_native.replicas.network.places import PREFIX

Action = Literal["ours", "deny", "log", "return", "jump", "other"]


class Rule(NamedTuple):
    """A rule of a host's firewall.

    Attributes:
        text: the rule as it is listed, without comments and counters.
        number: its handle in nftables, or its position in iptables.
        action: what it does; `ours` is an accept rule of any of our daemons.
        condition: what a packet must match; empty if the rule applies to all packets.
        target: the chain that it jumps to.
    """

    text: str
    number: int
    action: Action
    condition: str = ""
    target: str = ""


#: The rules of each chain of a table.
Table = Mapping[str, Sequence[Rule]]

_NFT_NOISE = re.compile(
    r'comment "[^"]*"|xt match "?comment"?|/\*.*\*/|counter( name "[^"]*")?|prefix "[^"]*"'
)
#: The start of a word. `\b` would also match within a name, such as `ufw-reject-forward`.
_WORD = r"(?<!\S)"
_NFT_LOG = rf'(?:{_WORD}log(?: (?:level|flags|group) \S+)*|xt target "?N?F?LOG"?)'
_NFT_DENY = rf'{_WORD}(?:drop|reject(?: .*)?|xt target "?REJECT"?)'
_NFT_ACTIONS: Mapping[Action, str] = {
    "ours": rf'[io]ifname "{PREFIX}\w+" (ip daddr 127\S+ )?accept',
    "deny": rf"(?P<condition>.*?) ?(?:{_NFT_LOG} )?{_NFT_DENY}",
    "log": rf"(?:limit rate .*)?{_NFT_LOG}",
    "return": rf".*{_WORD}return",
    "jump": rf"(?P<condition>.*?) ?{_WORD}(?:jump|goto) (?P<target>\S+)",
}
_IPTABLES_NOISE = re.compile(r'-m comment --comment (?:"(?:\\.|[^"\\])*"|\S+)')
_IPTABLES_ACTIONS: Mapping[Action, str] = {
    "ours": rf"(?:-d 127\S+ )?-[io] {PREFIX}\w+ -j ACCEPT",
    "deny": r"(?P<condition>.*?) ?-j (?:DROP|REJECT)(?: .*)?",
    "log": r"(?:-m limit .*)?-j N?F?LOG(?: .*)?",
    "return": r".*-j RETURN",
    "jump": r"(?P<condition>.*?) ?-[jg] (?P<target>\S+)",
}
#: A condition that singles out no traffic. Firewalls use it to choose the kind of their refusal.
_GENERAL = re.compile(r"|(?:-p|meta l4proto|ip protocol) \w+|.*state invalid", re.IGNORECASE)


def read_nftables(listing: str) -> Table:
    """Parse the output of `nft --handle --stateless list table`."""
    return {
        chain: [
            _rule(_NFT_NOISE.sub("", text), int(handle), _NFT_ACTIONS)
            for text, handle in re.findall(r"(?m)^\t\t([^\t].*) # handle (\d+)$", body)
        ]
        for chain, body in re.findall(r"(?ms)^\tchain (\S+) \{(.*?)^\t\}", listing)
    }


def read_iptables(listing: str) -> Table:
    """Parse the output of `iptables -S`."""
    table: dict[str, list[Rule]] = {}
    for chain, text in re.findall(r"(?m)^-A (\S+)(.*)", listing):
        rules = table.setdefault(chain, [])
        rules.append(_rule(_IPTABLES_NOISE.sub("", text), len(rules) + 1, _IPTABLES_ACTIONS))
    return table


def default_denial(table: Table, chain: str, *, policy_drops: bool) -> int | None:
    """Return the index of the rule from which on a chain only logs and denies what is left.

    That is the chain's length if only its policy denies, and None if it accepts by default.
    """
    rules = table.get(chain, ())
    denials = (index for index, rule in enumerate(rules) if _denies_all(table, rule))
    if (end := next(denials, len(rules) if policy_drops else None)) is None:
        return None
    for index in reversed(range(end)):
        rule = rules[index]
        effects = table.get(rule.target, ()) if rule.target and not rule.condition else [rule]
        if any(effect.action != "log" for effect in effects):
            break
        if effects:  # Pass an empty chain only on the way to a rule that logs.
            end = index
    return end


def ends_in_denial(table: Table, rules: Sequence[Rule]) -> bool:
    """Whether rules, or the chains that they jump to, deny a packet that matches no condition."""
    return any(
        rule.action == "deny" or ends_in_denial(table, table.get(rule.target, ()))
        for rule in rules
        if not rule.condition
    )


def _denies_all(table: Table, rule: Rule) -> bool:
    """Whether a rule denies by default, and leads to no explicit denial that we would skip."""
    if rule.condition:
        return False
    for inner in table.get(rule.target, ()):
        if _denies_all(table, inner):
            return True
        is_explicit = inner.action == "deny" and not _GENERAL.fullmatch(inner.condition)
        if is_explicit or inner.action == "return" or inner.target in table:
            return False
    return rule.action == "deny"


def _rule(listed: str, number: int, actions: Mapping[Action, str]) -> Rule:
    text = " ".join(listed.split())
    for action, pattern in actions.items():
        if match := re.fullmatch(pattern, text):
            return Rule(text, number, action, **match.groupdict())
    return Rule(text, number, "other")

"""The contents of a replica's /etc/hosts and /etc/resolv.conf, and of its resolver's files."""

import contextlib
import os
import re
import socket
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from zlayer_native.replicas.network.places import NODE_NAME, RESOLVER_ADDRESS
lazy from zlayer_native.model.generated.network_map import LocalReplica, NetworkMap, NetworkMembers

#: A name and its address.
_Entry = tuple[str, str]

_OPTIONS = re.compile(r"(?m)^(?:search|domain|options)\b.*")
_TIMEOUT = re.compile(r"\stimeout:(\d{1,4})")
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,252}")
#: The stub resolver of systemd-resolved answers only its own machine, so replicas use its upstream
#: servers, which the file `_BEHIND_STUB` lists.
_STUB, _BEHIND_STUB = "127.0.0.53", "/run/systemd/resolve/resolv.conf"


class NameFiles:
    """The texts of the files for one network map. `host` is the node's private address.

    Attributes:
        resolv_conf: /etc/resolv.conf of a replica with a resolver.
        direct_resolv_conf: that of a replica whose resolver can't start.
        upstreams: the resolver's list of the node's name servers, with the timeout of its clients.
    """

    def __init__(self, network_map: NetworkMap, host: str) -> None:
        self._host = host
        # If two networks have the same name for different services, the last network wins.
        networks = reversed(network_map["networks"].values())
        self._networks = [(network, _replica_lines(network)) for network in networks]
        self._machine_hosts = [*_machine_hosts()]
        settings = _read("/etc/resolv.conf")
        self._node_names = [*_distinct((name, host) for name in _local_names())]
        self.upstreams = "".join(_upstream_lines(settings)) or "127.0.0.1:53\n"
        if timeouts := _TIMEOUT.findall(" ".join(_OPTIONS.findall(settings))):
            self.upstreams += f"timeout {max(int(timeouts[-1]), 1)}\n"
        # With ndots:0, a short name is tried as it is before any search domain is appended.
        lines = [f"nameserver {RESOLVER_ADDRESS}", *_OPTIONS.findall(settings), "options ndots:0"]
        self.resolv_conf = "\n".join([*lines, ""])
        self.direct_resolv_conf, _ = resolver_text(host)

    def hostname(self, replica: LocalReplica) -> str:
        """Return a replica's host name, which may be its node's."""
        return replica.get("hostname") or os.uname().nodename

    def hosts(self, replica: LocalReplica, needed: Mapping[str, str]) -> str:
        """Return a replica's /etc/hosts. The names of other replicas are only in DNS."""
        networks = self._networks_of(replica)
        in_dns = {name.lower() for network in networks for name in network.get("hosts", ())}
        of_node = [*self._machine_hosts, *self._node_names]
        inherited = [entry for entry in of_node if entry[0].lower() not in in_dns]
        lines = ["127.0.0.1 localhost", "::1 localhost ip6-localhost ip6-loopback"]
        for name, address in _distinct([*self._entries(replica, needed), *inherited]):
            # musl compares the names in this file letter for letter.
            lines.append(" ".join([address, *dict.fromkeys([name, name.lower()])]))
        return "\n".join([*lines, ""])

    def resolver_names(self, replica: LocalReplica, needed: Mapping[str, str]) -> str:
        """Return the names that a replica's resolver answers for; the first match decides."""
        entries = [("localhost", "127.0.0.1"), *_distinct(self._entries(replica, needed))]
        peers = (
            lines for network, lines in self._networks if replica["address"] in network["members"]
        )
        return "".join([*_lines(entries), *peers, *_lines(self._node_names)])

    def _networks_of(self, replica: LocalReplica) -> list[NetworkMembers]:
        return [
            network for network, _ in self._networks if replica["address"] in network["members"]
        ]

    def _entries(self, replica: LocalReplica, needed: Mapping[str, str]) -> list[_Entry]:
        """Return the names that are in both files, by falling precedence."""
        entries = [(name, replica["address"]) for name in replica.get("own_names", ())]
        for network in self._networks_of(replica):
            entries += network["names"].items()
        entries += [*needed.items(), (NODE_NAME, self._host)]
        hostname = self.hostname(replica)
        # A node that is named like a service must not hide that service.
        if replica.get("hostname") or all(name.lower() != hostname.lower() for name, _ in entries):
            entries.insert(0, (hostname, replica["address"]))
        return entries


def _lines(entries: Iterable[_Entry]) -> Iterator[str]:
    return (f"{name} {address}\n" for name, address in entries)


def _distinct(entries: Iterable[_Entry]) -> Iterator[_Entry]:
    """Yield the first entry of each valid name, except for localhost."""
    seen = {"localhost"}
    for name, address in entries:
        if name.lower() not in seen and _NAME.fullmatch(name):
            seen.add(name.lower())
            yield name, address


def _replica_lines(network: NetworkMembers) -> str:
    """Return the resolver's lines for a network's host names and `tasks.NAME`."""
    tasks = ((f"tasks.{name}", network.get("tasks", {}).get(name, [])) for name in network["names"])
    entries = [*network.get("hosts", {}).items(), *tasks]
    return "".join(
        f"{name} {' '.join(addresses)}\n" for name, addresses in entries if _NAME.fullmatch(name)
    )


def _hosts_lines() -> Iterator[tuple[str, list[str]]]:
    """Yield the address and the names of each IPv4 line of the node's /etc/hosts."""
    for line in _read("/etc/hosts").splitlines():
        address, *names = line.partition("#")[0].split() or [""]
        if ":" not in address:
            yield address, names


def _machine_hosts() -> Iterator[_Entry]:
    """Yield the entries of the node's /etc/hosts whose addresses a replica can reach."""
    for address, names in _hosts_lines():
        if not address.startswith("127."):
            yield from ((name, address) for name in names)


def _local_names() -> list[str]:
    """Return the node's own names, unless they lead to an address that a replica can reach.

    Debian lists them for 127.0.1.1, and systemd resolves a name without a domain by itself.
    """
    own = os.uname().nodename
    for address, names in _hosts_lines():
        if own.lower() in map(str.lower, names):
            is_loopback = address.startswith("127.")
            return [name for name in names if is_loopback and not name.startswith("localhost")]
    return [] if "." in own else [own]


def _upstream_lines(settings: str) -> Iterator[str]:
    for address, link in re.findall(r"(?m)^nameserver[ \t]+([0-9a-fA-F.:]+)(?:%(\S+))?", settings):
        with contextlib.suppress(OSError):  # The link of a link-local address may be gone.
            scope = link and f"%{link if link.isdecimal() else socket.if_nametoindex(link)}"
            yield f"[{address}{scope}]:53\n" if ":" in address else f"{address}:53\n"


def resolver_text(host: str) -> tuple[str, str | None]:
    """Return the resolv.conf of replicas that ask the node's name servers directly.

    The second value is the name server on the node's loopback that `host` forwards to.
    """
    text = _read("/etc/resolv.conf")
    if _servers(text) == [_STUB]:
        text = _read(_BEHIND_STUB) or text
    servers = _servers(text) or ["127.0.0.1"]
    local = next((server for server in servers if server.startswith("127.")), None)
    reached = dict.fromkeys(host if server.startswith("127.") else server for server in servers)
    others = _OPTIONS.findall(text)
    return "\n".join([*(f"nameserver {server}" for server in reached), *others, ""]), local


def rewrite(file: Path, text: str) -> None:
    """Overwrite a file in place, since containers have it mounted.

    Shorter text is padded with newlines instead of truncating, so a reader never sees an empty
    file.
    """
    with os.fdopen(os.open(file, os.O_RDWR | os.O_CREAT, 0o644), "r+b", buffering=0) as opened:
        before = opened.readall()
        if (after := text.encode().ljust(len(before), b"\n")) != before:
            os.fchmod(opened.fileno(), 0o644)
            os.pwrite(opened.fileno(), after, 0)


def _servers(text: str) -> list[str]:
    """Return the IPv4 name servers. Replicas have no IPv6."""
    return re.findall(r"(?m)^nameserver[ \t]+(\d+\.\d+\.\d+\.\d+)", text)


def _read(path: str) -> str:
    with contextlib.suppress(FileNotFoundError):
        return Path(path).read_text("utf-8", "replace")
    return ""

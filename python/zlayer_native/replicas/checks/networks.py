"""Whether replicas can have a `network` here. That is optional, so these checks only warn."""

import re
import socket
from collections.abc import Iterator
from pathlib import Path

from zlayer_native.replicas.checks.subject import Check, Subject, passed, warned
from zlayer_native.replicas.network import firewalls, resolver, support
from zlayer_native.replicas.network.places import PREFIX, RESOLVER_ADDRESS, Places
from zlayer_native.replicas.settings import NetworkSettings
from zlayer_native.system.files import presence

_PACKAGES = {"ip": "iproute2", "nft": "nftables"}
_MODULE = Path("/sys/module/wireguard")
_TUN = Path("/dev/net/tun")
#: A line of `ufw status` that admits UDP, and its ports; no ports means all.
_UFW_RULE = re.compile(
    r"^(?:Anywhere|(?:\S+ )?(?P<ports>\d+(?:[,:]\d+)*)|[\da-f]+[.:][\da-f.:]+(?:/\d+)?)(?:/udp)?"
    r"(?: \(v6\))?(?: on \S+)? +ALLOW(?! FWD| OUT)",
    re.MULTILINE,
)


def check_networks(subject: Subject) -> list[Check]:
    """Check that this machine supports private networks. This function blocks.

    The DNS resolver is checked only as root, and the tunnel only if there are also other nodes.
    """
    state = support.support_of(NetworkSettings(range=subject.network_range))
    if state == "not_root":
        reason = "`network` needs a daemon that runs as root, with CAP_NET_ADMIN and CAP_SYS_ADMIN"
        return [warned("networks", reason)]
    has_tunnel = subject.role == "worker" or subject.has_peers
    return [
        _check_local_networks(subject),
        *([_check_resolver()] if support.find_program("nft") else []),
        *([_check_tunnel(subject)] if has_tunnel else []),
    ]


def _check_local_networks(subject: Subject) -> Check:
    name, addresses = "networks", subject.network_range
    if missing := [
        package for tool, package in _PACKAGES.items() if not support.find_program(tool)
    ]:
        return warned(name, f"`network` needs {' and '.join(missing)}", subject.install(missing))
    if route := support.overlapping_route(addresses):
        reason = f"`network` can't use {addresses}, which overlaps the route {route}"
        return warned(name, f"{reason}: set another services.network.range on all nodes")
    if _has_firewalld() and _firewalld("--zone=trusted", f"--query-interface={PREFIX}+") is None:
        fix = firewalls.FIREWALLD_COMMAND.format(firewalls.TRUST_OUR_LINKS)
        return warned(name, "firewalld keeps replicas with `network` from the outside", fix)
    link = Places(subject.guard_folder).name
    if blocked := _blocked_directions(link):
        return warned(name, firewalls.describe_block(link, blocked))
    return passed(name, f"replicas can have private addresses in {addresses}")


def _blocked_directions(link: str) -> list[str]:
    try:
        return firewalls.blocked_directions(link)
    except OSError:  # The node has no replica in a network.
        return []


def _check_resolver() -> Check:
    try:
        resolver.try_out()
    except OSError as error:
        effect = f"replicas with `network` have only /etc/hosts, and no DNS at {RESOLVER_ADDRESS}"
        needs = "The resolver needs CAP_SYS_CHROOT, CAP_SETUID and CAP_SETGID"
        return warned("resolver", f"{effect}: {error}. {needs}")
    return passed("resolver", f"replicas with `network` have DNS at {RESOLVER_ADDRESS}")


def _check_tunnel(subject: Subject) -> Check:
    name, port, needs = "tunnel", subject.network_port, "`network` across nodes needs"
    is_in_kernel = (
        presence.exists(_MODULE) or _output("modprobe", "--dry-run", "wireguard") is not None
    )
    packages = {"wg": "wireguard-tools"} | (
        {} if is_in_kernel else {"wireguard-go": "wireguard-go"}
    )
    if missing := [package for tool, package in packages.items() if not support.find_program(tool)]:
        return warned(name, f"{needs} {' and '.join(missing)}", subject.install(missing))
    if not is_in_kernel and not presence.exists(_TUN):
        return warned(name, f"{needs} WireGuard in the kernel, or {_TUN} for wireguard-go")
    if _is_taken(port) and not _is_own_port(subject):
        reason = f"{needs} UDP port {port}, which is in use"
        return warned(name, f"{reason}: set another services.network.port on this node")
    for firewall, fix in _firewalls_without(port):
        return warned(name, f"{needs} UDP port {port}, and {firewall} lists no rule for it", fix)
    kind = "the kernel's WireGuard" if is_in_kernel else "wireguard-go, slower than the kernel's"
    return passed(name, f"it uses {kind}; other nodes must reach UDP port {port}")


def _is_taken(port: int) -> bool:
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        try:
            probe.bind(("", port))
        except OSError:
            return True
    return False


def _is_own_port(subject: Subject) -> bool:
    places, wg = Places(subject.guard_folder), support.find_program("wg") or "wg"
    shown = _output("ip", "netns", "exec", places.name, wg, "show", places.tunnel, "listen-port")
    return shown == str(subject.network_port)


def _firewalls_without(port: int) -> Iterator[tuple[str, str]]:
    """Yield each active firewall that seems to close a UDP port, and the command that opens it."""
    if _has_firewalld() and _firewalld(f"--query-port={port}/udp") is None:
        yield "firewalld", firewalls.FIREWALLD_COMMAND.format(f"--add-port={port}/udp")
    status = _output("ufw", "status", "verbose") or ""
    if re.search(r"(deny|reject) \(incoming\)", status):
        allowed = (rule["ports"] or "1:65535" for rule in _UFW_RULE.finditer(status))
        spans = (span.split(":") for ports in allowed for span in ports.split(","))
        if not any(int(span[0]) <= port <= int(span[-1]) for span in spans):
            yield "ufw", f"ufw allow {port}/udp"


def _has_firewalld() -> bool:
    return _firewalld("--state") is not None


def _firewalld(*arguments: str) -> str | None:
    return _output("firewall-cmd", *arguments)


def _output(program: str, *arguments: str) -> str | None:
    """Return what a program prints; None if it is missing or fails."""
    try:
        return support.run(program, *arguments).strip()
    except OSError:
        return None

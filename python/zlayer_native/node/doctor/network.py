"""Checks the network connectivity between this daemon and the other machines of its cluster."""

import asyncio
import errno
import os
from collections.abc import Mapping, Sequence

from zlayer_native.enrollment.dial import Trust
from zlayer_native.model.generated.admin import Member
from zlayer_native.model.scalars.addresses import covers, is_loopback, is_wildcard, split
from zlayer_native.node.config import Config, RaftPeer, WorkerTierServer
from zlayer_native.node.config.announced import api_address, worker_addresses
from zlayer_native.node.serving.http.placement import machine_addresses
from zlayer_native.node.setup.probes import LOWER_MTU, drops_large_packets, why_closed
from zlayer_native.replicas.checks.subject import Check, Subject, failed, passed, warned
from zlayer_native.system.network.own_addresses import is_own, resolve

_SEVERITIES = ("ok", "warning", "failed")


async def check_addresses(
    subject: Subject, config: Config, own_peer: RaftPeer | None
) -> list[Check]:
    """Check that the daemon's advertised addresses are usable. Returns at most one result."""
    ports = _ports(config, own_peer) if own_peer else {}
    checks = await asyncio.gather(*(_check_port(subject, *pair) for pair in ports.items()))
    if config.advertise and is_own(config.advertise):
        checks.append(passed("addresses", f"{config.advertise} is this machine's"))
    elif config.advertise:
        problem = _not_local_message(config.advertise)
        reason = f"{problem}: unless NAT forwards it, {_move_advice(subject)}"
        checks.append(warned("addresses", reason))
    return _most_severe(checks)


def _ports(config: Config, own_peer: RaftPeer) -> dict[str, str]:
    """Map each address that the server advertises to the address that it listens at."""
    cluster, http = config.cluster, config.http
    ports = {own_peer.raft_addr: getattr(cluster, "raft_bind", None) or own_peer.raft_addr}
    if isinstance(cluster, WorkerTierServer):
        listening = cluster.worker_grpc_addr
        ports[worker_addresses(cluster, listening)[0]] = listening
    if "bind" not in http.model_fields_set and not http.advertise:
        ports[own_peer.api_addr] = own_peer.api_addr
    elif not is_loopback(split(http.bind)[0]):
        ports[api_address(config, http.bind)] = http.bind
    return {
        advertised: listen_address
        for advertised, listen_address in ports.items()
        if split(listen_address)[1]
    }


async def _check_port(subject: Subject, advertised: str, listening: str) -> Check:
    name = "addresses"
    host, port = split(advertised)
    bound = split(listening)[0]
    setup = "zlayerd setup server" if subject.unit else ""
    ips = await asyncio.to_thread(resolve, host)
    if not ips:
        reason = f"the name {host} does not resolve here: add it to DNS, or {_move_advice(subject)}"
        return (failed if bound == host else warned)(name, reason)
    if not is_loopback(host) and all(map(is_loopback, ips)):
        reason = f"{host} resolves to {ips[0]} here"
        if bound == host:
            return failed(name, f"{reason}, so the server listens on loopback alone", setup)
        return warned(name, f"{reason}: make sure that other machines resolve it to this one")
    if not any(map(is_own, await asyncio.to_thread(resolve, bound))):
        return failed(
            name, f"{_not_local_message(bound)}: bring the address up, or {_move_advice(subject)}"
        )
    if not any(map(is_own, ips)) or port != split(listening)[1]:
        # Many routers lack hairpin NAT, so a failed connection from here would prove nothing.
        return warned(name, f"NAT must forward {advertised} to {listening}; that is not tested")
    if is_wildcard(bound) and not any(covers(listening, f"[{ip}]:{port}") for ip in ips):
        reason = f"{advertised} needs IPv6, and the server listens on {listening}, which is IPv4"
        return failed(name, reason, setup)
    if not subject.pid:
        return passed(name, f"{host} is this machine's")
    if reason := await why_closed(advertised):
        reason = f"{advertised} can't be reached from this machine itself ({reason})"
        causes = "a firewall closes the port, or the address has changed since the server started"
        return failed(name, f"{reason}: {causes}", subject.and_restart())
    return passed(name, f"the server listens at {host}")


def _not_local_message(host: str) -> str:
    present = ", ".join(machine_addresses()) or "only loopback"
    return f"{host} is no address of this machine, which has {present}"


def _move_advice(subject: Subject) -> str:
    return f"run `zlayerd setup {subject.role} --advertise ADDRESS`"


def has_no_address(checks: Sequence[Check]) -> bool:
    """Whether the `addresses` check failed, which would explain any failure to reach peers."""
    return any(check["name"] == "addresses" and check["status"] == "failed" for check in checks)


def advice_for_worker(problems: Sequence[str]) -> str:
    """Return advice for a worker that can't reach its servers for these reasons."""
    if all(os.strerror(errno.ENETUNREACH) in problem for problem in problems):
        present = ", ".join(machine_addresses()) or "no address"
        return f"this machine has {present}, and no route there; bring its network up"
    return (
        "start the server, or open its worker port to this machine; if it has moved or is gone,"
        " run `zlayerd setup worker --server HOST:3670`"
    )


async def check_peers(own_id: int, members: Sequence[Member]) -> list[Check]:
    """Check connectivity with the other servers. Returns no result for a single server."""
    others = [member for member in members if member["id"] != own_id]
    checks = await asyncio.gather(*map(_check_peer, others))
    for member in members:
        if member["id"] == own_id and (ids := member.get("unreached_by")):
            callers = " and ".join(f"server {server_id}" for server_id in ids)
            reason = f"{callers} can't reach this server at {member['raft_addr']}"
            checks.append(failed("peers", f"{reason}: open that port in the firewall"))
    return _most_severe(checks)


async def _check_peer(member: Member) -> Check:
    ports: Mapping[str, str] = {
        "Raft": member["raft_addr"],
        "worker": member["worker_addr"],
        "API": member["api_addr"],
    }
    # Skip loopback addresses, which would connect to this machine instead of the peer.
    ports = {
        kind: address
        for kind, address in ports.items()
        if address and (kind == "Raft" or not is_loopback(split(address)[0]))
    }
    results = await asyncio.gather(*map(why_closed, ports.values()))
    closed = {kind: reason for kind, reason in zip(ports, results, strict=True) if reason}
    if not closed:
        return passed("peers", "the other servers can be reached")
    listed = ", ".join(f"{kind} port {ports[kind]} ({reason})" for kind, reason in closed.items())
    reason = f"server {member['id']} can't be reached at its {listed}"
    if len(closed) == len(ports):
        return warned("peers", f"{reason}: start it, or open its firewall")
    return (failed if "Raft" in closed else warned)("peers", f"{reason}: open its firewall")


async def check_packets(servers: Sequence[str], trust: Trust) -> list[Check]:
    """Check that the paths to these reachable servers carry large packets (no MTU black hole)."""
    results = await asyncio.gather(*(drops_large_packets(server, trust) for server in servers))
    if lossy := [server for server, drops in zip(servers, results, strict=True) if drops]:
        reason = f"the path to {', '.join(lossy)} drops large packets, so work would hang"
        return [failed("packets", f"{reason}: {LOWER_MTU}")]
    return [passed("packets", "no path to a server drops large packets")] if servers else []


def _most_severe(checks: Sequence[Check]) -> list[Check]:
    """Merge checks of the same name into one, keeping the details of the most severe."""
    if not checks:
        return []
    worst = max(checks, key=lambda check: _SEVERITIES.index(check["status"]))
    details = (check["detail"] for check in checks if check["status"] == worst["status"])
    return [{**worst, "detail": "\n".join(dict.fromkeys(details))}]

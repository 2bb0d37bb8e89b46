"""The addresses that a server advertises and listens on, all derived from `--advertise`."""

from collections.abc import Mapping
from typing import Any

from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.addresses import is_loopback, is_wildcard, parse_host, split
from zlayer_native.node.config import RaftPeer, WorkerTierServer
from zlayer_native.node.config.display.plain import to_data, to_values
from zlayer_native.node.config.load import Resolved
from zlayer_native.node.daemon.settings import is_chosen
from zlayer_native.node.serving.http.placement import machine_addresses
from zlayer_native.node.setup.daemon import Daemon
from zlayer_native.node.setup.request import Request
from zlayer_native.node.setup.state import State
from zlayer_native.system.network.own_addresses import resolve

_RAFT_PORT, API_PORT = 3671, 3669
_LISTENERS = ("cluster.raft_bind", "cluster.worker_grpc_addr", "http.bind")
#: Keys that are updated when a server moves, if they name its former host.
_ADDRESS_KEYS = (*_LISTENERS, "cluster.worker_advertise", "http.advertise", "dns.bind")


def own_peer(resolved: Resolved, state: State) -> RaftPeer | None:
    """Return the id and addresses that a server starts with; None in a mode without Raft peers."""
    cluster, joined = resolved.config.cluster, state.joined
    if joined and not is_chosen(resolved, "cluster", "peers"):
        return RaftPeer(id=joined.node_id, raft_addr=joined.raft_addr, api_addr=joined.api_addr)
    own_id = joined.node_id if joined else getattr(cluster, "node_id", None)
    peers = (peer for peer in getattr(cluster, "peers", ()) if isinstance(peer, RaftPeer))
    return next((peer for peer in peers if peer.id == own_id), None)


def host_of(address: str) -> str:
    """Return the host of `host:port`, with its brackets."""
    return address.rpartition(":")[0]


def place_server(
    request: Request, base: Daemon, resolved: Resolved, state: State, former: RaftPeer | None
) -> tuple[dict[str, Any], str | None]:
    """Return a server's addresses by dotted key, and its Raft address if it has yet to join.

    Args:
        request: the options; explicit values take precedence.
        base: the daemon before this set-up.
        resolved: its configuration, with the options on top.
        state: the daemon's existing keys.
        former: the server's addresses before this set-up, if it had any.

    Raises:
        ConfigError: an option is missing, or does not suit the mode.
    """
    cluster = resolved.config.cluster
    requested_host = _parse_advertised_host(request.advertise)
    wants_to_join = bool(request.servers or request.token_file)
    if not isinstance(cluster, WorkerTierServer):
        if wants_to_join:
            raise ConfigError(f"mode {cluster.mode} has no join: leave out --server and the token")
        return (_single_node_changes(resolved, requested_host) if requested_host else {}), None
    if (this_peer := own_peer(resolved, state)) is None:
        raise ConfigError(f"cluster.peers lacks this server, whose id is in {state.folder}")
    has_address = is_chosen(resolved, "cluster", "peers") or base.option("--raft") is not None
    is_joining = not state.is_member and (wants_to_join or base.option("--join") is not None)
    if is_joining and not (request.servers and request.token_file):
        raise ConfigError(
            "a further server needs both --server HOST:3670 and --token-file FILE, with a token"
            " from `zlayerd token create --role server`"
        )
    present = this_peer if has_address or state.is_member else former
    if requested_host is None and present is None:
        raise ConfigError(
            "a new server needs --advertise, the address at which other machines reach it; this"
            f" machine has {', '.join(machine_addresses()) or 'only 127.0.0.1'}"
        )
    before = present or this_peer
    host = requested_host or host_of(before.raft_addr)
    raft_addr = f"{host}:{split(before.raft_addr)[1] or _RAFT_PORT}"
    api_addr = f"{host}:{split(before.api_addr)[1]}"
    values: dict[str, Any] = to_values(resolved.config)
    old_host = host_of(former.raft_addr if former else cluster.worker_advertise or "")
    changes = _replace_host_in_addresses(values, old_host, host)
    if present is not this_peer or host != host_of(this_peer.raft_addr):
        if not cluster.worker_advertise or is_loopback(split(cluster.worker_advertise)[0]):
            changes["cluster.worker_advertise"] = f"{host}:{split(cluster.worker_grpc_addr)[1]}"
        # For a server that joins without peers, the cluster chooses the id.
        if not is_joining or is_chosen(resolved, "cluster", "peers"):
            entry = {"id": this_peer.id, "raft_addr": raft_addr, "api_addr": api_addr}
            peers = cluster.peers if len(cluster.peers) > 1 else [this_peer]
            changes |= {"cluster.mode": cluster.mode, "cluster.role": "server"}
            changes["cluster.node_id"] = this_peer.id
            changes["cluster.peers"] = [
                entry if peer == this_peer else to_data(peer) for peer in peers
            ]
    if not is_chosen(resolved, "http", "bind"):
        values["http.bind"] = None
    # Leave addresses alone that the operator wrote into the file.
    if requested_host or host_of(cluster.worker_advertise or "") == host:
        changes |= _listeners(values | changes, raft_addr, api_addr)
    changes = {key: value for key, value in changes.items() if key not in request.changes}
    return changes, raft_addr if is_joining else None


def _replace_host_in_addresses(
    values: Mapping[str, Any], old_host: str, host: str
) -> dict[str, Any]:
    if old_host == host or is_loopback(old_host.strip("[]")):
        return {}
    named = (key for key in _ADDRESS_KEYS if values[key] and host_of(values[key]) == old_host)
    return {key: f"{host}:{split(values[key])[1]}" for key in named}


def _listeners(values: Mapping[str, Any], raft_addr: str, api_addr: str) -> dict[str, str]:
    """Return the listen settings that are needed to serve the advertised addresses."""
    host = split(raft_addr)[0]
    changes = {}
    if is_loopback(host):
        return {}
    ips = resolve(host)
    # The name resolves to loopback here, as on Debian, so its external address is unknown.
    is_hidden = bool(ips) and all(map(is_loopback, ips))
    has_ipv6 = any(":" in ip for ip in (machine_addresses() if is_hidden else ips))
    everywhere = "[::]" if has_ipv6 else "0.0.0.0"  # noqa: S104 - other machines need it
    for key, address in (("cluster.raft_bind", raft_addr), ("http.bind", api_addr)):
        if is_hidden and not values[key]:
            changes[key] = f"{everywhere}:{split(address)[1]}"
    for key in _LISTENERS:
        if has_ipv6 and values[key] and is_wildcard(split(values[key])[0]):
            changes[key] = f"{everywhere}:{split(values[key])[1]}"
    api = changes.get("http.bind") or values["http.bind"]
    if api and is_wildcard(split(api)[0]) and not values["http.advertise"]:
        changes["http.advertise"] = f"{host_of(raft_addr)}:{split(api)[1]}"
    return changes


def _single_node_changes(resolved: Resolved, host: str) -> dict[str, str]:
    if (mode := resolved.config.cluster.mode) != "single-node":
        raise ConfigError(f"--advertise: mode {mode} has its address in cluster.peers")
    changes = {"advertise": host.strip("[]")}
    if (
        not is_chosen(resolved, "http", "bind")
        or resolved.config.http.bind == f"0.0.0.0:{API_PORT}"
    ):
        changes["http.bind"] = f"[::]:{API_PORT}" if ":" in host else f"0.0.0.0:{API_PORT}"
    return changes


def _parse_advertised_host(advertise: str | None) -> str | None:
    if advertise is None:
        return None
    try:
        is_bare = advertise.count(":") > 1 and not advertise.startswith("[")
        return parse_host(f"[{advertise}]" if is_bare else advertise)
    except ValueError as error:
        raise ConfigError(f"--advertise {advertise!r}: {error}") from None

"""The short form of `Cluster.open`: keywords in place of a configuration."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.arguments import wrong_type
lazy from zlayer_native.model.scalars.addresses import parse_dial, parse_host, split
lazy from zlayer_native.system.network import own_addresses

#: The default ports of a server: for the other servers, and for the HTTP API.
_RAFT_PORT, _API_PORT = 3671, 3669


def config_of_keywords(
    data_dir: str | os.PathLike[str], peers: Mapping[int, str] | None, node_id: int | None
) -> dict[str, Any]:
    """Return the configuration, in the form of its file.

    Raises:
        ConfigError: an address is not valid, or not exactly one peer is this machine.
    """
    if not isinstance(data_dir, str | os.PathLike):
        raise wrong_type("data_dir", "the path of a folder", data_dir)
    if not os.fspath(data_dir) or "\0" in os.fspath(data_dir):
        raise ConfigError(f"data_dir: expected the path of a folder, got {data_dir!r}")
    config: dict[str, Any] = {"data_dir": str(Path(data_dir).expanduser().absolute())}
    if peers is None:
        if node_id is not None:
            raise ConfigError("node_id: it names one of the peers, so also pass peers=")
        return config
    if not isinstance(peers, Mapping):
        raise wrong_type("peers", 'ids and addresses, such as {1: "10.0.0.1"}', peers)
    listed = [_peer(peer_id, address) for peer_id, address in peers.items()]
    own_id = _own_id(listed) if node_id is None else node_id
    return config | {"cluster": {"mode": "raft", "node_id": own_id, "peers": listed}}


def _peer(peer_id: int, address: str) -> dict[str, Any]:
    """Return an entry of `cluster.peers`. The API's port keeps its distance to the given port."""
    if not isinstance(address, str):
        raise wrong_type(f"peers[{peer_id!r}]", "a host, or host:port", address)
    try:
        try:
            raft_addr = parse_dial(f"{parse_host(address)}:{_RAFT_PORT}")
        except ValueError:
            raft_addr = parse_dial(address)
        host, _, port = raft_addr.rpartition(":")
        api_addr = parse_dial(f"{host}:{int(port) - _RAFT_PORT + _API_PORT}")
    except ValueError as error:
        raise ConfigError(
            f"peers[{peer_id!r}]: got {address!r}: {error}; expected a host such as 10.0.0.1 or"
            " [fd00::1], or host:port"
        ) from None
    return {"id": peer_id, "raft_addr": raft_addr, "api_addr": api_addr}


def _own_id(peers: list[dict[str, Any]]) -> int:
    def is_own(peer: dict[str, Any]) -> bool:
        return any(map(own_addresses.is_own, own_addresses.resolve(split(peer["raft_addr"])[0])))

    match [peer["id"] for peer in peers if is_own(peer)]:
        case [own_id]:
            return int(own_id)
        case []:
            problem = "no peer has an address of this machine"
        case several:
            problem = f"the peers {', '.join(map(str, several))} have addresses of this machine"
    raise ConfigError(f"peers: {problem}: correct the addresses, or name this one with node_id=")

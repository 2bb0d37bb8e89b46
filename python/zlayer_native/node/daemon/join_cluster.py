"""Joins a server to a cluster with a token, and configures a server that has joined."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.addresses import is_loopback, is_wildcard, parse_dial, split
from zlayer_native.node.admission.joined_server import JoinedServer
from zlayer_native.node.config.announced import api_address
from zlayer_native.node.config.peers import RaftPeer
from zlayer_native.node.daemon.settings import is_chosen
lazy from zlayer_native.identity.passphrase import read_passphrase
lazy from zlayer_native.node.admission.join_server import ServerDescription, join_server
lazy from zlayer_native.node.config import Config, WorkerTierServer
lazy from zlayer_native.node.config.load import Resolved
lazy from zlayer_native.system.files.token_file import read_token_file


def config_after_join(
    resolved: Resolved, cluster: WorkerTierServer, *, raft: str | None = None
) -> Config:
    """Return the configuration with the id and the addresses that the server joined with.

    A server that has not joined keeps its configuration. Configured addresses take precedence, and
    the server reports them to the cluster. A new Raft address is saved for later starts.

    Args:
        resolved: the configuration, and where each value comes from.
        cluster: its `cluster` block.
        raft: value of `--raft`, if it was given.

    Raises:
        ConfigError: the configuration has another server's id, its peers lack this server or
            contradict `raft`, or the others can't dial `raft`.
        IdentityError: the record of the join can't be read.
    """
    joined = JoinedServer.read(cluster.worker_ca_dir)
    if joined is None:
        return resolved.config
    if not is_chosen(resolved, "cluster", "node_id"):
        is_listed = is_chosen(resolved, "cluster", "peers")
        if is_listed:
            _check_listed(cluster, joined.node_id, raft)
        if raft is not None:
            joined = joined.moved(cluster.worker_ca_dir, _parse_raft_flag(raft))
        peer = RaftPeer(id=joined.node_id, raft_addr=joined.raft_addr, api_addr=joined.api_addr)
        update = {"node_id": joined.node_id, "peers": cluster.peers if is_listed else (peer,)}
        return resolved.config.model_copy(update={"cluster": cluster.model_copy(update=update)})
    if joined.node_id != cluster.node_id:
        raise ConfigError(
            f"cluster.node_id is {cluster.node_id}, but this server joined as {joined.node_id}"
            f" ({cluster.worker_ca_dir}); set cluster.node_id to {joined.node_id}, or use another"
            " data_dir"
        )
    return resolved.config


def join(
    resolved: Resolved,
    cluster: WorkerTierServer,
    *,
    token_file: str,
    servers: Sequence[str],
) -> None:
    """Join a cluster, before an ordinary start; do nothing where the server has joined already.

    Raises:
        ConfigError: an address is missing, others can't dial it, or there are peers and no id.
        TokenInvalid, IdentityError, EnrollmentError: as `join_server`.
    """
    if JoinedServer.read(cluster.worker_ca_dir) is not None:
        return
    if not servers:
        raise ConfigError("--join needs --server HOST:PORT: the worker port of a server")
    has_node_id = is_chosen(resolved, "cluster", "node_id")
    if is_chosen(resolved, "cluster", "peers") and not has_node_id:
        raise ConfigError(
            "--join: cluster.peers does not identify this server; set cluster.node_id, or use"
            " --raft instead of cluster.peers"
        )
    line = read_token_file(Path(token_file))
    description = _describe_server(resolved.config, cluster, has_node_id=has_node_id)
    passphrase = read_passphrase(resolved.config.ca)
    asyncio.run(
        join_server(servers, line, cluster.worker_ca_dir, description, passphrase=passphrase)
    )


def _check_listed(cluster: WorkerTierServer, node_id: int, raft: str | None) -> None:
    own_peer = next((peer for peer in cluster.peers if peer.id == node_id), None)
    if own_peer is None:
        raise ConfigError(
            f"cluster.peers: this server joined as {node_id} ({cluster.worker_ca_dir}), and no"
            " peer has that id; add it, or leave the peers out"
        )
    if raft is not None and _parse_raft_flag(raft) != own_peer.raft_addr:
        raise ConfigError(
            f"--raft {raft}: cluster.peers has this server at {own_peer.raft_addr}; change it there"
        )


def _parse_raft_flag(raft: str) -> str:
    try:
        return parse_dial(raft)
    except ValueError as error:
        raise ConfigError(
            f"--raft {raft}: {error}; give the address that the other servers connect to"
        ) from None


def _api_listen_address(config: Config, own_peer: RaftPeer) -> str:
    """Return where the API is to listen: without `http.bind`, where other machines can reach it.

    Clients need the API of every server, to carry on when one is lost.
    """
    if "bind" in config.http.model_fields_set or is_loopback(split(own_peer.raft_addr)[0]):
        return config.http.bind
    if not is_loopback(split(own_peer.api_addr)[0]):
        return own_peer.api_addr
    return f"{own_peer.raft_addr.rpartition(':')[0]}:{split(own_peer.api_addr)[1]}"


def _describe_server(
    config: Config, cluster: WorkerTierServer, *, has_node_id: bool
) -> ServerDescription:
    own_peer = next(peer for peer in cluster.peers if peer.id == cluster.node_id)
    if cluster.raft_bind and split(cluster.raft_bind)[1] == 0:
        raise ConfigError("--raft: a joining server needs a fixed port, not 0")
    api_addr = api_address(config, _api_listen_address(config, own_peer))
    try:
        parse_dial(api_addr)
    except ValueError as error:
        raise ConfigError(f"http.advertise, or --http: {error}") from None
    return ServerDescription(
        name=config.name or "",
        node_id=cluster.node_id if has_node_id else 0,
        raft_addr=own_peer.raft_addr,
        api_addr=api_addr if not is_wildcard(split(api_addr)[0]) else own_peer.api_addr,
    )

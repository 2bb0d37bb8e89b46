"""Recovers a cluster that has lost its quorum or all its servers, from one stopped server."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Mapping, Sequence
from pathlib import Path

from zlayer_native._bridge.backup import inspect_backup, read_trust, resume_backup
from zlayer_native._bridge.recover import recover_alone, stopped_members
from zlayer_native.cli.verbs.raft.stopped_server import StoppedServer
from zlayer_native.errors import ConfigError
from zlayer_native.model.generated.admin import BackupHeader
from zlayer_native.model.scalars.addresses import is_loopback, is_wildcard, split
from zlayer_native.node.enroll.joined_server import JoinedServer
from zlayer_native.node.identity.authority_files import CA_PEM, has_authority, read_cluster_id
from zlayer_native.node.identity.certificate import parse_pem
from zlayer_native.system.files import private_files as files
from zlayer_native.system.network.address_race import first_of, ips_of
from zlayer_native.system.time_limits import time_limit

#: Seconds to wait for another server to accept a connection.
_CONNECT_SECS = 3.0

_ELSEWHERE = "If the server's file sets cluster.worker_ca_dir, name that file with --config"


def recover_server(server: StoppedServer, *, insists: bool, is_copy: bool = False) -> Path:
    """Make a stopped server the only one of its cluster; return where its old log is kept.

    Args:
        server: without an id it has the one that it joined with, or 1.
        insists: whether the operator has confirmed what is lost.
        is_copy: whether the folder is an old copy, which a server that was alone may have too.

    Raises:
        ConfigError: another server can be reached, the server is alone already, or nothing was
            confirmed.
        IdentityError: the folder holds no CA.
        CoreError: the server runs, or its control log can't be read.
    """
    data_dir, folder = server.data_dir, server.ca_dir
    if not has_authority(folder):
        raise ConfigError(
            f"--data-dir {data_dir} is not the data folder of a server: {folder} holds no keys."
            f" {_ELSEWHERE}"
        )
    own_id, cluster_id = _server(folder, server.node_id)
    members = stopped_members(data_dir / "control", cluster_id, own_id)
    others = {server_id: addr for server_id, addr in members.items() if server_id != own_id}
    if not (others or is_copy):
        raise ConfigError(
            f"server {own_id} is already the only server of its cluster: start it. If this folder"
            " is an old copy, add --from-copy"
        )
    if reachable := _describe_reachable(others):
        raise ConfigError(
            f"{reachable}: start this server normally to restore quorum; use recover only if the"
            " other servers are permanently lost"
        )
    if others and not insists:
        listed = ", ".join(f"{server_id} at {addr}" for server_id, addr in others.items())
        raise ConfigError(
            f"recovery removes the servers {listed}: data that only they had is lost, and starting"
            " them again would create a second cluster; to confirm, add"
            " --yes-i-lose-what-others-have"
        )
    return recover_alone(data_dir / "control", cluster_id, own_id, is_copy=is_copy)


def resume_cluster(file: Path, server: StoppedServer, *, insists: bool) -> int:
    """Restore a backup as the same cluster, on a server that has the old `cluster/` directory.

    Args:
        file: the backup.
        server: as for `recover_server`; it has no control log.
        insists: whether the operator has confirmed that no server of the old cluster runs.

    Returns:
        The server's id.

    Raises:
        ConfigError: the folder is not of this cluster, or has a log, or a server may still run.
        IdentityError: the folder's files can't be used.
        CoreError: the backup can't be used.
    """
    header = inspect_backup(file)
    trust = read_trust(file)
    data_dir, folder, control = server.data_dir, server.ca_dir, server.data_dir / "control"
    if not has_authority(folder):
        raise ConfigError(
            f"--data-dir {data_dir} holds no keys of a cluster, and backups do not contain them:"
            f" copy the cluster/ folder of one of the old servers to {folder}. {_ELSEWHERE}"
        )
    if control.exists() and any(control.iterdir()):
        raise ConfigError(
            f"{control} is not empty; a restore overwrites nothing. If the log is intact, keep "
            f"it: `zlayerd raft recover --data-dir {data_dir}`; otherwise move it away"
        )
    own_id, cluster_id = _server(folder, server.node_id)
    _check_authority(folder, cluster_id, header, trust["cas"])
    if not insists:
        servers = {int(server_id): addrs for server_id, addrs in trust["servers"].items()}
        # A server that was always the only one may have no record of itself.
        _check_stopped(servers or {own_id: []})
    resume_backup(file, control, own_id)
    return own_id


def _server(folder: Path, node_id: int | None) -> tuple[int, str]:
    """Return the id of the server that owns a CA folder, and the id of its cluster."""
    joined = JoinedServer.read(folder)
    with files.accepting_repairable_modes():
        return node_id or (1 if joined is None else joined.node_id), read_cluster_id(folder)


def _check_authority(folder: Path, cluster_id: str, header: BackupHeader, cas: list[str]) -> None:
    """Refuse the keys of another cluster, or of a CA that has been replaced."""
    if cluster_id != header["cluster_id"]:
        raise ConfigError(
            f"{folder} belongs to cluster {cluster_id}, but the backup belongs to"
            f" {header['cluster_id']}"
        )
    path = folder / CA_PEM
    with files.accepting_repairable_modes():
        own_certificate, *_ = parse_pem(files.read_public(path), str(path))
    if any(cas) and all(own_certificate != parse_pem(ca.encode(), "the backup")[0] for ca in cas):
        raise ConfigError(
            f"{path} is not the CA that was in use when the backup was saved; use a copy of"
            " cluster/ that is at least as recent as the backup"
        )


def _check_stopped(servers: Mapping[int, Sequence[str]]) -> None:
    """Raise if any of these servers is running, or may be running."""
    untold = []
    for server_id, addrs in servers.items():
        answers = [_accepts_connections(addr) for addr in addrs]
        if True in answers:
            raise ConfigError(
                f"server {server_id} can be reached at {addrs[answers.index(True)]}: two clusters"
                " with one CA would take each other's workers. Stop all of its servers; if"
                " another program is listening at that address, add --even-if-reachable"
            )
        if False not in answers:
            untold.append(f"server {server_id} ({', '.join(addrs) or 'no address'})")
    if untold:
        raise ConfigError(
            f"{', '.join(untold)}: can't tell from this machine whether it still runs, and two "
            "clusters with one CA would take each other's workers. Make sure that it is stopped "
            "for good, then add --even-if-reachable"
        )


def _describe_reachable(servers: Mapping[int, str]) -> str:
    """Say which of the servers can be reached, by their Raft addresses; empty if none can."""
    for server_id, addr in servers.items():
        if _accepts_connections(addr):
            return f"server {server_id} can be reached at {addr}"
    return ""


def _accepts_connections(addr: str) -> bool | None:
    """Whether an address accepts connections; None if it does not, but that proves nothing.

    A loopback address, or a name that resolves to one, may have meant another machine.
    """
    host, port = split(addr)
    try:
        addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError:
        return None
    with contextlib.suppress(OSError):
        asyncio.run(first_of(ips_of(addresses), lambda ip: _connect(ip, port)))
        return True
    hosts = [str(address[0]) for *_, address in addresses]
    return None if any(is_loopback(host) or is_wildcard(host) for host in hosts) else False


async def _connect(ip: str, port: int) -> None:
    # Each address gets the full timeout, because overlooking a running server would result in two
    # clusters.
    async with time_limit(_CONNECT_SECS):
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_connection(asyncio.Protocol, ip, port)
    transport.close()

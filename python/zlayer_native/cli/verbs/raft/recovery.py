"""Recovers a cluster that has lost its quorum or all its servers, from one stopped server."""

import asyncio
import contextlib
import socket
from collections.abc import Mapping, Sequence
from pathlib import Path

from zlayer_native._bridge.backup import inspect_backup, read_trust, resume_backup
from zlayer_native._bridge.recover import recover_alone, stopped_members
from zlayer_native.cli.verbs.raft.saved_keys import SavedKeys
from zlayer_native.cli.verbs.raft.stopped_server import StoppedServer
from zlayer_native.errors import ConfigError
from zlayer_native.identity.authority_files import CA_PEM, has_authority, read_cluster_id
from zlayer_native.identity.certificate import parse_pem
from zlayer_native.model.scalars.addresses import is_loopback, is_wildcard, split
from zlayer_native.node.admission.joined_server import JoinedServer
from zlayer_native.system.files import presence
from zlayer_native.system.files import private_files as files
from zlayer_native.system.network.address_race import first_of, ips_of

#: Seconds to wait for another server to accept a connection.
_CONNECT_SECS = 3.0

_ELSEWHERE = "If the server's file sets cluster.worker_ca_dir, name that file with --config"


class KeysOfOtherCa(ConfigError):
    """The keys are of the backup's cluster, but a rotation of the CA lies between the two."""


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


def check_resumable(file: Path, server: StoppedServer, keys: SavedKeys, *, insists: bool) -> int:
    """Check that a backup can be restored as the same cluster. Nothing is changed.

    Args:
        file: the backup.
        server: as for `recover_server`; it has no control log.
        keys: the keys of one of the old servers.
        insists: whether the operator has confirmed that no server of the old cluster runs.

    Returns:
        The id of the restored server.

    Raises:
        ConfigError: the keys do not fit, the folder has a log, or a server may still run.
        IdentityError: the keys are damaged.
        CoreError: the backup can't be used.
    """
    header = inspect_backup(file)
    trust = read_trust(file)
    data_dir, control = server.data_dir, server.data_dir / "control"
    if presence.exists(control) and any(control.iterdir()):
        raise ConfigError(
            f"{control} is not empty; a restore overwrites nothing. If the log is intact, keep "
            f"it: `zlayerd raft recover --data-dir {data_dir}`; otherwise move it away"
        )
    if keys.cluster_id != header["cluster_id"]:
        raise ConfigError(
            f"{keys.path} belongs to cluster {keys.cluster_id}, but the backup belongs to"
            f" {header['cluster_id']}"
        )
    if not keys.fit(trust["cas"]):
        raise _other_ca_error(keys, trust["cas"])
    own_id = server.node_id or keys.node_id
    if not insists:
        servers = {int(server_id): addrs for server_id, addrs in trust["servers"].items()}
        # A server that was always the only one may have no record of itself.
        _check_stopped(servers or {own_id: []})
    return own_id


def resume_cluster(file: Path, server: StoppedServer, keys: SavedKeys, own_id: int) -> None:
    """Write the log and the keys with which a server continues the cluster of a backup."""
    resume_backup(file, server.data_dir / "control", own_id)
    if not has_authority(server.ca_dir):
        keys.install(server.ca_dir)


def keys_for(server: StoppedServer, given: SavedKeys | None) -> SavedKeys:
    """Return the keys that the restored server will have: those in its folder, or else `given`.

    Raises:
        ConfigError: there are none, or the two differ.
    """
    if not has_authority(server.ca_dir):
        if given is None:
            raise ConfigError(
                f"--data-dir {server.data_dir} holds no keys of a cluster, and backups do not"
                " contain them: pass a copy of the cluster/ folder of one of the old servers with"
                f" --keys. {_ELSEWHERE}"
            )
        return given
    present = SavedKeys.read(server.ca_dir)
    if given is not None and given.certificate != present.certificate:
        raise ConfigError(
            f"{server.ca_dir} already holds other keys than {given.path}; a restore overwrites"
            " nothing, so move that folder away"
        )
    return present


def _server(folder: Path, node_id: int | None) -> tuple[int, str]:
    """Return the id of the server that owns a CA folder, and the id of its cluster."""
    joined = JoinedServer.read(folder)
    with files.accepting_repairable_modes():
        return node_id or (1 if joined is None else joined.node_id), read_cluster_id(folder)


def _other_ca_error(keys: SavedKeys, cas: Sequence[str]) -> KeysOfOtherCa:
    recorded = [parse_pem(ca.encode(), "the backup")[0] for ca in cas]
    problem = f"{keys.path / CA_PEM} is not the CA that was in use when the backup was saved"
    if keys.succeed(recorded):
        return KeysOfOtherCa(
            f"{problem}: the CA was rotated after the backup. Use a later backup, or the keys from"
            " before the rotation"
        )
    return KeysOfOtherCa(
        f"{problem}: the CA was rotated between the backup and the saving of the keys. Use keys"
        " that were saved after the last rotation"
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
    async with asyncio.timeout(_CONNECT_SECS):
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_connection(asyncio.Protocol, ip, port)
    transport.close()

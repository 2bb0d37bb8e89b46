"""Waits for listen addresses that the machine does not have yet, such as early in a boot."""

import asyncio
import contextlib
import errno
import socket

from zlayer_native.errors import IdentityError
from zlayer_native.identity.authority_files import CA_PEM, read_cluster_id
from zlayer_native.model.scalars.addresses import is_loopback, is_wildcard, split
from zlayer_native.node.cluster.last_start import LastStart, refuse_copy
from zlayer_native.node.config import Config, Raft, Static, WorkerTierServer
from zlayer_native.node.daemon import notify
from zlayer_native.node.serving.http.placement import Placement
from zlayer_native.node.serving.http.sockets import bind_all, outward_addresses
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import RepeatFilter, get_logger

_RETRY_SECS = 0.5

_log = get_logger("zlayer.server")


async def wait_for_addresses(config: Config, stopping: asyncio.Event) -> bool:
    """Wait until the machine has the addresses to listen at; return False if stopped before.

    An address that the server has never used may be a typo. Unless `cluster_id` is configured, the
    server does not wait for such an address, and fails to start instead.

    Raises:
        ServerCopied: the address is missing because this machine is a clone of a running server.
    """
    used_hosts = LastStart.read(config.data_dir).hosts
    repeats = RepeatFilter()
    for address in _required_addresses(config):
        host, _ = split(address)
        if is_loopback(host) or is_wildcard(host):
            continue
        while (config.cluster_id or host in used_hosts) and (
            reason := await asyncio.to_thread(_why_address_is_missing, host)
        ):
            text = f"waiting for the address {address}: {reason}; if it has changed, correct it"
            # Don't extend systemd's timeout: the boot and this machine's worker wait for this
            # start.
            notify.status(text)
            if repeats.due(text) is not None:
                _log.warning(text)
            await _refuse_clone(config)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RETRY_SECS):
                    await stopping.wait()
                return False
        with contextlib.suppress(OSError):  # The start reports the error.
            if not await asyncio.to_thread(outward_addresses, host):
                _log.warning(
                    "no other machine reaches this port, because its name stands for loopback"
                    " here: correct /etc/hosts, or configure an IP address",
                    address=address,
                )
    return True


async def _refuse_clone(config: Config) -> None:
    cluster = config.cluster
    if isinstance(cluster, WorkerTierServer | Raft | Static):
        folder = getattr(cluster, "worker_ca_dir", None) or config.data_dir / "cluster"
        with contextlib.suppress(IdentityError):  # The start reports the error.
            ca_pem = files.read_public(folder / CA_PEM).decode(errors="replace")
            await refuse_copy(config.data_dir, read_cluster_id(folder), cluster.node_id, ca_pem)


def _required_addresses(config: Config) -> list[str]:
    """Return the addresses without which the server does not start."""
    cluster = config.cluster
    placement = Placement.of(config)
    addresses = [placement.bind, config.dns.bind]
    if isinstance(cluster, Static):
        addresses.append(placement.shared or placement.api_addr)
    if isinstance(cluster, WorkerTierServer | Raft):
        own_peer = next(peer for peer in cluster.peers if peer.id == cluster.node_id)
        addresses.append(cluster.raft_bind or own_peer.raft_addr)
    if isinstance(cluster, WorkerTierServer):
        addresses.append(cluster.worker_grpc_addr)
    return [address for address in addresses if address]


def _why_address_is_missing(host: str) -> str:
    """Return why the machine has none of a host's addresses; empty if waiting would not help."""
    reason = ""
    try:
        addresses = outward_addresses(host)
    except socket.gaierror as error:
        return f"its name can't be resolved ({error.strerror})"
    for address in addresses:
        try:
            bind_all(address, 0)[0].close()
        except OSError as error:
            reason = (
                "this machine does not have it" if error.errno == errno.EADDRNOTAVAIL else reason
            )
        else:
            return ""
    return reason

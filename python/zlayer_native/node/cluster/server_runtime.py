"""Start-up steps shared by all servers: the authority, the certificates and the core."""

from __future__ import annotations

import asyncio
import contextlib
import resource
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from zlayer_native._bridge.server import Server
from zlayer_native._bridge.version import COMMIT
from zlayer_native.errors import CoreError, CoreStopped, IdentityError, ZLayerError
from zlayer_native.model.certificates import CA_LIFE
from zlayer_native.model.generated.server_options import ServerOptions
from zlayer_native.node.cluster.last_start import record_start, refuse_copy
from zlayer_native.node.cluster.port_identity import PortIdentity
from zlayer_native.node.identity.authority import Authority
from zlayer_native.node.identity.authority_files import CA_KEY, has_authority, read_authority_files
from zlayer_native.node.identity.keys import is_sealed
from zlayer_native.node.identity.passphrase import Passphrase, read_passphrase
from zlayer_native.node.identity.server_certificates import ServerCertificates, check_files
from zlayer_native.node.identity.validity import BACKDATE
from zlayer_native.system.files import modes
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import background_tasks, restarted

if TYPE_CHECKING:
    from zlayer_native._bridge.lease import AdaptiveTtlConfig
    from zlayer_native.node.config import CaConfig, Config

#: Seconds between checks of the server certificate, which is replaced at half its lifetime or if it
#: is not valid yet. Short, so that a corrected clock is noticed soon.
_CERTIFICATE_CHECK_SECS = 5.0
#: Open files that a server needs: the worker port's connections, plus its other files.
_OPEN_FILES = 22_000

__all__ = [
    "background_tasks",
    "check_authority",
    "core_options",
    "join_socket",
    "open_authority",
    "raise_open_files_limit",
    "rotate_certificates",
    "start_core",
]

_log = get_logger("zlayer_native.cluster.server_runtime")


async def open_authority(folder: Path, servers: int, ca: CaConfig) -> Authority:
    """Open the cluster's CA, or create it on the first start of a single server.

    Args:
        folder: directory of the CA's files.
        servers: number of servers that the configuration lists.
        ca: whether and how the CA's keys are encrypted on disk.

    Raises:
        IdentityError: the CA can't be used, or one of several servers has none: each would make
            its own, and none would trust another.
    """
    _require_shared_ca(folder, servers)
    modes.tighten(folder)
    passphrase = await asyncio.to_thread(read_passphrase, ca)  # May call a remote service.
    authority = Authority.open_or_create(folder, passphrase=passphrase)
    if authority.seal(folder):
        _log.info("encrypted the CA's keys; older copies of the folder hold them in plaintext")
    # All CAs have the same `not_before`, so derive the creation time from the expiry.
    created = authority.certificates[0].not_valid_after_utc - CA_LIFE
    if created - datetime.now(UTC) > BACKDATE:
        _log.warning(
            "the CA was made in the future: a clock was ahead then, or this one is behind now",
            made=f"{created:%F %T} UTC",
            hint="if this machine's clock is wrong, set it; otherwise the CA is valid as it is",
        )
    return authority


def check_authority(
    folder: Path, servers: int, node_id: int, passphrase: Passphrase | None
) -> None:
    """Check what `open_authority` and the server's certificates need; change nothing.

    Encrypted keys are not checked without a passphrase, which systemd may give only to the service.

    Raises:
        IdentityError: as `open_authority`, or a certificate's file can't be used.
    """
    _require_shared_ca(folder, servers)
    files.check_usable_dir(folder)
    if has_authority(folder) and (
        passphrase or not is_sealed(read_authority_files(folder)[CA_KEY])
    ):
        Authority.open(folder, passphrase=passphrase)
    check_files(folder, node_id)


def _require_shared_ca(folder: Path, servers: int) -> None:
    if servers > 1 and not has_authority(folder):
        raise IdentityError(
            f"{folder} holds no CA, and all servers of a cluster must share the same one: run"
            " `zlayerd init --save-keys FILE` on one of them, and `zlayerd init --keys FILE` on"
            " the others, each with its -c or --data-dir. A member of a Raft cluster that has lost"
            " its data can't return under its id: remove it on another server (`zlayerd raft"
            " remove ID`, or `cluster.raft.remove` in Python), and add it with an unused id"
        )


def core_options(
    config: Config,
    node_id: int,
    authority: Authority,
    certificates: ServerCertificates,
    ttl: AdaptiveTtlConfig,
    *,
    listen: str,
) -> ServerOptions:
    """Return the `zlayer_requests::options::ServerOptions` that all modes share, as a dict.

    Args:
        config: the whole configuration.
        node_id: id of this server.
        authority: the cluster's CA.
        certificates: certificates of this server.
        ttl: how long nodes may stay silent.
        listen: `host:port` of the worker port.
    """
    data_dir, artifacts = config.data_dir, config.artifacts
    files.make_private_dir(data_dir)
    files.make_private_dir(join_socket(data_dir).parent)
    pair = certificates.server()
    return {
        "cluster_id": authority.cluster_id,
        "node_id": node_id,
        # Omit the default name, which would be the same for all servers on one host.
        "name": config.name if "name" in config.model_fields_set else "",
        "commit": COMMIT,
        "listen": listen,
        "join_socket": str(join_socket(data_dir)),
        # Resolved, so that the artifacts stay beside the log if a link in the path is changed.
        "control_dir": str(data_dir.resolve() / "control"),
        "certificate_pem": pair.cert_pem,
        "key_pem": pair.key_pem,
        "ca_pem": authority.ca_pem,
        "artifacts": {
            "bytes_max": artifacts.max_size,
            "outputs_bytes_max": artifacts.max_outputs_per_job,
            "keep_unused_ms": artifacts.keep_unused * 1000,
        },
        "ttl": {
            "min_ttl_secs": ttl.min_ttl_secs,
            "max_ttl_secs": ttl.max_ttl_secs,
            "grace_secs": ttl.grace_secs,
            "max_heartbeats_per_second": ttl.max_heartbeats_per_second,
            "failover_ttl_secs": ttl.failover_ttl_secs,
        },
    }


async def start_core(options: ServerOptions) -> Server:
    """Start the core. If the peer port is taken, a note on the error names its setting.

    Raises:
        CoreError: as `Server.start`.
        ServerCopied: another machine runs as this server.
    """
    data_dir = Path(options["control_dir"]).parent
    await refuse_copy(data_dir, options["cluster_id"], options["node_id"], options["ca_pem"])
    try:
        core = await Server.start(options)
    except CoreError as error:
        raft = options.get("raft")
        listen = raft["listen"] if raft else ""
        if listen and listen in str(error):
            error.add_note(
                "hint: that is the port for the other servers; choose another one with --raft, or"
                " cluster.raft_bind"
            )
        static = options.get("static_cluster")
        if static and static["listen"] in str(error):
            error.add_note(
                "hint: that is the api_addr of this node in cluster.peers, where the others probe"
                " it; it must be a free port at an address of this machine"
            )
        raise
    record_start(options, core.raft_address)
    return core


def use_cluster_clock(core: Server, authority: Authority) -> None:
    """Issue certificates by the cluster's time, whatever this machine's clock says."""
    authority.use_cluster_clock(lambda: datetime.fromtimestamp(core.cluster_time_s(), UTC))


def join_socket(data_dir: Path) -> Path:
    """Return the path of the Unix socket on which the Enrollment service listens."""
    return data_dir / "run" / "join.sock"


@restarted("certificates of the ports")
async def rotate_certificates(ports: PortIdentity) -> None:
    """Give the ports a new certificate at half of the old one's life, until cancelled."""
    while True:
        await asyncio.sleep(_CERTIFICATE_CHECK_SECS)
        try:
            ports.refresh()
        except CoreStopped:
            return
        except ZLayerError as error:
            _log.error("the server's certificate can't be renewed", why=str(error))


def raise_open_files_limit() -> None:
    """Raise the soft limit of open files to the hard one, and warn if that is not enough.

    Each connected worker needs one file descriptor.
    """
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(ValueError, OSError):  # On failure, keep the old limit.
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit != resource.RLIM_INFINITY and limit < _OPEN_FILES:
        _log.warning(
            "few files can be open at once, and workers beyond that limit are refused; raise the "
            "hard limit with LimitNOFILE= in the unit or `ulimit -Hn`",
            limit=limit,
            wanted=_OPEN_FILES,
        )

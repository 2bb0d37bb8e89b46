"""Start-up steps shared by all servers: the authority, the certificates and the core."""

import asyncio
import contextlib
import resource
import shlex
from datetime import UTC, datetime
from pathlib import Path

from zlayer_native._bridge.server import Server
from zlayer_native._bridge.threads import in_thread
from zlayer_native._bridge.version import COMMIT
from zlayer_native.errors import CoreError, CoreStopped, IdentityError, ZLayerError
from zlayer_native.identity.authority_files import CA_KEY, has_authority, read_authority_files
from zlayer_native.identity.passphrase import Passphrase, read_passphrase
from zlayer_native.identity.port_keys import PortKeys
from zlayer_native.node.cluster.last_start import record_start, refuse_copy
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import background_tasks, restarted
lazy from zlayer_native._bridge.lease import AdaptiveTtlConfig
lazy from zlayer_native.identity.authority import Authority
lazy from zlayer_native.identity.key_file import KEY_FILE_BYTES_MAX, install_key_file
lazy from zlayer_native.identity.keys import is_sealed
lazy from zlayer_native.identity.server_certificates import check_files
lazy from zlayer_native.identity.validity import BACKDATE
lazy from zlayer_native.model.certificates import CA_LIFE
lazy from zlayer_native.model.generated.server_options import ServerOptions
lazy from zlayer_native.node.cluster.port_identity import PortIdentity
lazy from zlayer_native.node.config import CaConfig, Config
lazy from zlayer_native.node.config.default_config import DefaultConfig
lazy from zlayer_native.system.files import modes
lazy from zlayer_native.system.files.limited_input import read_limited

#: Seconds between checks of the server certificate, which is replaced at half its lifetime or if it
#: is not valid yet. Short, so that a corrected clock is noticed soon.
_CERTIFICATE_CHECK_SECS = 5.0
#: Open files that a server needs: the worker port's connections, plus its other files.
_OPEN_FILES = 22_000

__all__ = [
    "background_tasks",
    "check_authority",
    "core_options",
    "install_keys",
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
    passphrase = await in_thread(read_passphrase, ca)  # May call a remote service.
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


async def install_keys(config: Config | DefaultConfig, keys_file: Path) -> None:
    """Install the cluster's keys in a new data folder. A folder that has them needs no file.

    Raises:
        IdentityError: the file can't be used, or is not that of the folder's cluster.
    """
    folder = getattr(config.cluster, "worker_ca_dir", None) or config.data_dir / "cluster"
    try:
        content = read_limited(keys_file, KEY_FILE_BYTES_MAX)
    except OSError as error:
        if isinstance(error, FileNotFoundError) and has_authority(folder):
            return
        data_dir, keys = shlex.quote(str(config.data_dir)), shlex.quote(str(keys_file))
        raise IdentityError(
            f"keys_file: {keys_file}: {error.strerror}. Create it on one machine with `zlayerd init"
            f" --data-dir {data_dir} --save-keys {keys}`, and copy it to the others"
        ) from None
    install_key_file(content, keys_file, folder, await in_thread(read_passphrase, config.ca))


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
            " the others, each with its -c or --data-dir; or pass FILE to `Cluster.open` as"
            " keys_file. A member of a Raft cluster that has lost"
            " its data can't return under its id: remove it on another server (`zlayerd raft"
            " remove ID`, or `cluster.raft.remove` in Python), and add it with an unused id"
        )


def core_options(
    config: Config | DefaultConfig,
    node_id: int,
    keys: PortKeys,
    ttl: AdaptiveTtlConfig,
    *,
    listen: str,
) -> ServerOptions:
    """Return the `zlayer_requests::options::ServerOptions` that all modes share, as a dict.

    Args:
        config: the whole configuration.
        node_id: id of this server.
        keys: the identity of its ports.
        ttl: how long nodes may stay silent.
        listen: `host:port` of the worker port.
    """
    data_dir, artifacts = config.data_dir, config.artifacts
    files.make_private_dir(data_dir)
    files.make_private_dir(join_socket(data_dir).parent)
    return {
        "cluster_id": keys.cluster_id,
        "node_id": node_id,
        # Omit the default name, which would be the same for all servers on one host.
        "name": config.name if "name" in config.model_fields_set else "",
        "commit": COMMIT,
        "listen": listen,
        "join_socket": str(join_socket(data_dir)),
        # Resolved, so that the artifacts stay beside the log if a link in the path is changed.
        "control_dir": str(data_dir.resolve() / "control"),
        "certificate_pem": keys.certificate_pem,
        "key_pem": keys.key_pem,
        "ca_pem": keys.ca_pem,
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

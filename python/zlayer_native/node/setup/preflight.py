"""The checks that `zlayerd setup` runs before it changes anything."""

import contextlib
import errno
import fcntl
import os
import socket
from collections.abc import Iterator
from pathlib import Path

from zlayer_native.errors import ConfigError, FolderInUse, IdentityError, NotSupported
from zlayer_native.identity.token import decode
from zlayer_native.model.scalars.addresses import split
from zlayer_native.node.serving.http.placement import Placement, machine_addresses
from zlayer_native.node.serving.http.sockets import bind_all
from zlayer_native.node.setup import folders, joining, systemctl
from zlayer_native.node.setup.links import without_links
from zlayer_native.node.setup.request import Request
from zlayer_native.node.setup.server_addresses import API_PORT, own_peer
from zlayer_native.node.setup.target import Target
from zlayer_native.node.setup.units import runs_replicas
from zlayer_native.replicas.checks.installation import check_installation
from zlayer_native.replicas.checks.node import check_executables
from zlayer_native.system.files import presence
from zlayer_native.system.files.modes import SET_ASIDE
from zlayer_native.system.files.token_file import read_token_file

_LOCK = Path("/run/zlayerd-setup.lock")


@contextlib.contextmanager
def machine_for_setup() -> Iterator[None]:
    """Require root and systemd, and hold a lock against a concurrent `zlayerd setup`.

    Raises:
        NotSupported: root or systemd is missing.
        FolderInUse: another set-up runs.
    """
    if os.geteuid() != 0:
        raise NotSupported("a set-up makes accounts and systemd units: run it as root")
    if not systemctl.has_systemd():
        raise NotSupported(
            "systemd does not manage this machine: have its own service manager run"
            " `zlayerd server` or `zlayerd worker`"
        )
    with os.fdopen(os.open(_LOCK, os.O_WRONLY | os.O_CREAT, 0o600), "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise FolderInUse("another set-up is running: wait for its end") from None
        yield


def check(request: Request, target: Target, *, is_running: bool) -> str | None:
    """Check that the daemon can be set up; return the join token if one is needed.

    Args:
        request: the options.
        target: the desired state of the daemon.
        is_running: whether its unit has a process, which holds its ports and folders.

    Raises:
        ZLayerError: the daemon can't be set up.
    """
    config, user = target.config, target.daemon.user
    replica_user = config.services.user if runs_replicas(config) else None
    if replica_user and user not in ("root", "0", replica_user):
        raise ConfigError(
            f"only root can run replicas as {replica_user} (services.user), and the daemon's"
            f" account is {user}: pass --user root"
        )
    for name in sorted({user, replica_user or user} - {"root", "0"}):
        if (installation := check_installation(name))["status"] != "ok":
            raise ConfigError(
                installation["detail"]
                + (f": run `{installation['fix']}`" if installation["fix"] else "")
            )
    _check_folder(target)
    if target.daemon.role == "server":
        _check_ports(target, is_running=is_running)
    elif not is_running:
        _check_not_run_by_hand(target.state.folder)
    return _token(request, target)


def _check_folder(target: Target) -> None:
    folder = target.config.data_dir
    if not presence.is_dir(
        next(parent for parent in (folder, *folder.parents) if presence.lexists(parent))
    ):
        raise ConfigError(f"{folder} can't be the data folder: a file is in the way")
    is_new = not (target.state.is_member or target.rejoin)
    if is_new and runs_replicas(target.config):
        executables = check_executables(folder)
        if executables["status"] == "failed":
            raise ConfigError(executables["detail"])
    if target.moved_from:
        folders.check_move(target.moved_from, folder)
    if folders.is_unused(folder):
        without_links(folder)
        return
    # Generic names such as `run` and `services` do not show that a folder is a daemon's, so ignore
    # them.
    names = {path.name for path in folder.iterdir() if not path.name.startswith(SET_ASIDE)}
    names -= {"services", "run", "lost+found", "server-package", "worker-package"}
    if names and not names & {"worker", "cluster", "control"}:
        raise ConfigError(
            f"{folder} holds other files, which would become the daemon's: name a new or empty"
            f" folder, such as --data-dir {folder / 'zlayerd'}"
        )


def _check_ports(target: Target, *, is_running: bool) -> None:
    config, cluster = target.config, target.config.cluster
    peer = own_peer(target.found, target.state)
    raft = (
        getattr(cluster, "raft_bind", None) or target.joins_at or getattr(peer, "raft_addr", None)
    )
    addresses = [*Placement.of(config).listening, getattr(cluster, "worker_grpc_addr", None), raft]
    if target.joins_at and "bind" not in config.http.model_fields_set:
        addresses.append(f"{target.joins_at.rpartition(':')[0]}:{API_PORT}")
    for address in filter(None, [*addresses, config.dns.bind]):
        host, port = split(address)
        try:
            # A running server holds its ports, but any port shows whether the address is local.
            for listening in bind_all(host, 0 if is_running else port):
                listening.close()
        except OSError as error:
            raise ConfigError(
                f"the server can't listen on {address}: {_describe_bind_error(error, port)}"
            ) from None


def _describe_bind_error(error: OSError, port: int) -> str:
    if error.errno == errno.EADDRINUSE:
        return f"the port is in use; `ss -ltnp sport = :{port}` names the program to stop"
    if error.errno == errno.EADDRNOTAVAIL:
        present = ", ".join(machine_addresses()) or "only loopback"
        return (
            f"that is no address of this machine, which has {present}; pass one with --advertise,"
            " or behind NAT add --set"
            " cluster.raft_bind=0.0.0.0:3671 --set http.bind=0.0.0.0:3669"
        )
    if isinstance(error, socket.gaierror):
        return "the name does not resolve; add it to DNS or /etc/hosts, or advertise an address"
    return error.strerror or str(error)


def _check_not_run_by_hand(identity_dir: Path) -> None:
    with contextlib.suppress(FileNotFoundError), (identity_dir / "lock").open() as lock:
        try:
            fcntl.lockf(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError:
            raise FolderInUse(
                f"a worker that systemd did not start uses {identity_dir}: end it with SIGUSR2,"
                " which keeps its replicas running, and try again"
            ) from None


def _token(request: Request, target: Target) -> str | None:
    role, state, cluster = request.role, target.state, target.config.cluster
    if not target.must_join:
        # Ignore token errors, so that the same command can be rerun after its token was used up,
        # has expired or was deleted.
        with contextlib.suppress(IdentityError):
            if request.token is not None:
                _check_cluster(request.token, target)
                return request.token if state.is_expired else None
        return None
    if (file := request.token_file or getattr(cluster, "token_file", None)) is None:
        lost = " any more: mount or restore its disk, or" if target.lost_cluster else " yet:"
        raise ConfigError(
            f"{state.folder} holds no identity{lost} pass --token-file, with a token from"
            " `zlayerd token create`"
        )
    line = request.token or read_token_file(file)
    _check_cluster(line, target)
    joining.check_token(line, role, request.servers or getattr(cluster, "servers", ()))
    return line


def _check_cluster(line: str, target: Target) -> None:
    own_id, token_id = target.state.cluster_id, decode(line).claims.cluster_id
    if own_id and own_id != token_id:
        raise ConfigError(
            f"{target.state.folder} belongs to cluster {own_id}, and the token is for cluster"
            f" {token_id}: to leave the former, add --as-new"
        )

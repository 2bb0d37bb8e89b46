"""`zlayerd systemd print`: units for the daemons of this installation."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from zlayer_native.cli import options

app = options.new_app("Print unit files for systemd.", group=True)
_print = options.new_app("Print a hardened unit for a server or a worker.", group=True)
app.add_typer(_print, name="print")

#: Folder of a unit's state. The default of a daemon depends on the user who starts it.
_DATA_DIR = Path("/var/lib/zlayerd")
#: Keys of folders that can be set apart from the data folder.
_FOLDERS = ("worker_ca_dir", "identity_dir")
#: Lowest port that needs no privilege.
_FIRST_FREE_PORT = 1024
#: Folders of the replicas' guard, in that of the data.
_GUARD_FOLDERS = {"server": "services", "worker": "worker/services"}
#: Some 30 years: a guard that waits for its daemon does not end.
_GUARD_IDLE_MS = 10**12

_Config = Annotated[
    Path | None,
    options.file("The daemon's configuration file (YAML, TOML or JSON).", "--config", "-c"),
]
_DataDir = Annotated[
    Path | None,
    options.folder("Directory for the daemon's state; /var/lib/zlayerd unless configured."),
]
_User = Annotated[
    str | None,
    typer.Option(
        metavar="USER",
        help="User that the daemon runs as; zlayer by default, or root if services.user is set.",
    ),
]
_Servers = Annotated[
    list[str] | None, options.address("Address of a server's worker port; repeatable.", "--server")
]
_Guard = Annotated[
    bool,
    typer.Option(
        "--guard",
        help="Print the unit for the guard, the process that supervises replicas, instead."
        " Resource limits are enforced when both units are installed.",
    ),
]


@_print.command()
def server(
    config: _Config = None,
    raft: options.RaftAddress = None,
    join: Annotated[
        Path | None,
        typer.Option(
            metavar="PATH",
            help="File with a server token, used to join a cluster on the first start. Only root"
            " needs read access.",
        ),
    ] = None,
    servers: _Servers = None,
    data_dir: _DataDir = None,
    user: _User = None,
    settings: options.Settings = None,
    guard: _Guard = False,
) -> None:
    """Print the unit of a server, for /etc/systemd/system/zlayerd.service.

    In the raft and single-node modes, a server also runs services. Its unit then leaves the
    replicas running during a restart, as a worker's unit does.

    Example:
        zlayerd systemd print server -c /etc/zlayer/server.yaml
    """
    from zlayer_native.cli.verbs.daemons.server import (
        check_join,
        check_raft,
        single_server_defaults,
    )
    from zlayer_native.node.daemon.server_process import supported

    check_join(servers, is_joining=join is not None)
    daemon = _Daemon("server", config, data_dir, settings, {}, single_server_defaults(raft))
    check_raft(daemon.config, raft, knows_id=daemon.knows_id)
    if raft is not None:
        daemon.command += ["--raft", raft]
    daemon.name_servers(servers)
    runs_replicas = not supported(daemon.config).is_worker_tier_server()
    daemon.print_unit(user, runs_replicas=runs_replicas, token=("--join", join), guard=guard)


@_print.command()
def worker(
    config: _Config = None,
    servers: _Servers = None,
    token_file: Annotated[
        Path | None, options.file("File with the join token. Only root needs read access.")
    ] = None,
    data_dir: _DataDir = None,
    user: _User = None,
    settings: options.Settings = None,
    guard: _Guard = False,
) -> None:
    """Print the unit of a worker, for /etc/systemd/system/zlayerd-worker.service.

    `systemctl stop` lets the cluster move the worker's replicas, then stops any that remain;
    `systemctl restart` leaves them running. With `--set services.user=NAME`, the daemon runs as
    root and the replicas as NAME, so that they can't read its keys.

    Example:
        zlayerd systemd print worker -c /etc/zlayer/worker.yaml --guard
    """
    from zlayer_native.node.daemon.worker_config import WORKER_DEFAULTS, settings_of

    flags = {"cluster.servers": servers or None}
    daemon = _Daemon("worker", config, data_dir, settings, flags, WORKER_DEFAULTS)
    daemon.name_servers(servers)
    token_file = token_file or settings_of(daemon.config).token.file
    daemon.print_unit(user, runs_replicas=True, token=("--token-file", token_file), guard=guard)


class _Daemon:
    """A daemon as its unit starts it: without the settings of this shell."""

    def __init__(
        self,
        role: str,
        config: Path | None,
        data_dir: Path | None,
        settings: Sequence[str] | None,
        flags: Mapping[str, Any],
        implied: Mapping[str, Any],
    ) -> None:
        from zlayer_native.node.daemon.settings import is_chosen, resolved

        self.role = role
        self.command = [*_program(), role]
        if config is not None:
            config = config.absolute()
            self.command += ["--config", str(config)]
        if data_dir is not None:
            data_dir = data_dir.absolute()
            flags = {**flags, "data_dir": str(data_dir)}
        found = resolved(config, flags, settings, implied=implied, env={})
        self.config = found.config
        self.knows_id = is_chosen(found, "cluster", "node_id")
        self.folders = [found.config.data_dir]
        if not is_chosen(found, "data_dir"):
            data_dir = _DATA_DIR
            self.folders = [data_dir]
        self.folders += [
            getattr(found.config.cluster, key)
            for key in _FOLDERS
            if is_chosen(found, "cluster", key)
        ]
        if data_dir is not None:
            self.command += ["--data-dir", str(data_dir)]
        for text in settings or ():
            self.command += ["--set", text]

    def name_servers(self, addresses: Sequence[str] | None) -> None:
        """Add the servers that it dials."""
        for address in addresses or ():
            self.command += ["--server", address]

    def _has_low_port(self) -> bool:
        """Whether the daemon is configured to listen on a port that needs a privilege."""
        from zlayer_native.model.scalars.addresses import split

        cluster = self.config.cluster
        own = [
            one for one in getattr(cluster, "peers", ()) if one.id == getattr(cluster, "node_id", 0)
        ]
        addresses = [
            self.config.dns.bind,
            self.config.http.bind,
            getattr(cluster, "raft_bind", None),
            *(getattr(one, key, None) for one in own for key in ("raft_addr", "api_addr")),
        ]
        return any(0 < split(address)[1] < _FIRST_FREE_PORT for address in addresses if address)

    def print_unit(
        self, user: str | None, *, runs_replicas: bool, token: tuple[str, Path | None], guard: bool
    ) -> None:
        """Print the unit.

        Args:
            user: that it runs as; None for the default.
            runs_replicas: whether it is a node that services run on, unless they are turned off.
            token: the daemon's option for a file with a token, and the file, if any.
            guard: whether it is the unit of the replicas' guard, not the daemon's.
        """
        from zlayer_native.cli.verbs.daemons.systemd_unit import Unit
        from zlayer_native.cli.verbs.daemons.systemd_version import credentials_warning
        from zlayer_native.replicas.guard_program import find_guard

        option, file = token
        services = self.config.services
        runs_replicas = runs_replicas and services.enabled
        replica_user = services.user if runs_replicas else None
        if user is None:
            user = "zlayer" if replica_user is None else "root"
        if replica_user is not None and user not in ("root", "0", replica_user):
            raise typer.BadParameter(
                f"only root can run replicas as {replica_user} (services.user)", param_hint="--user"
            )
        unit = Unit(
            role=self.role,
            command=self.command,
            user=user,
            replica_user=replica_user,
            folders=self.folders,
            stop_secs=services.stop_timeout if runs_replicas else None,
            token=None if file is None else (option, file.absolute()),
            has_low_port=self._has_low_port(),
        )
        if not guard:
            print(unit.text(), end="")
            if file is not None and (warning := credentials_warning(user)):
                print(warning, file=sys.stderr)
            return
        if unit.stop_secs is None:
            raise typer.BadParameter(
                "this daemon runs no replicas, so it needs no guard unit", param_hint="--guard"
            )
        folder = self.folders[0].absolute() / _GUARD_FOLDERS[self.role]
        command = [find_guard(), "start", "--dir", folder, "--idle-ms", _GUARD_IDLE_MS]
        print(unit.guard_text([str(word) for word in command]), end="")


def _program() -> list[str]:
    """Return the command of this installation, by its absolute path."""
    for path in (Path(sys.argv[0]), Path(sys.executable).with_name("zlayerd")):
        if path.name == "zlayerd" and path.is_file():
            return [str(path.absolute())]
    return [sys.executable, "-m", "zlayer_native.cli"]

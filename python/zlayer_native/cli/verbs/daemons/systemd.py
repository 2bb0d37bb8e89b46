"""`zlayerd systemd print`: units for the daemons of this installation."""

import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from zlayer_native.cli import options
lazy from zlayer_native.cli.verbs.daemons.server import check_join, check_raft
lazy from zlayer_native.node.daemon.server_process import require_server_config
lazy from zlayer_native.node.daemon.settings import (
    is_chosen,
    resolve_config,
    single_server_defaults,
)
lazy from zlayer_native.node.daemon.worker_config import WORKER_DEFAULTS, settings_of
lazy from zlayer_native.node.setup import units
lazy from zlayer_native.node.setup.units import program
lazy from zlayer_native.system.machine.systemd_version import credentials_warning

app = options.new_app("Print unit files for systemd.", group=True)
_print = options.new_app("Print a hardened unit for a server or a worker.", group=True)
app.add_typer(_print, name="print")

#: The data folder in a unit. The unit sets it explicitly, because a daemon's default depends on the
#: user who starts it.
_DATA_DIR = Path("/var/lib/zlayerd")
_SHARED_FOLDER = (
    f"warning: a server's unit uses the folder {_DATA_DIR} too, and the two would take each"
    " other's files: if this machine also runs a server, give one of them another --data-dir"
)
_NO_PROFILE = (
    "warning: AppArmor keeps {user} from user namespaces on this machine, so this unit runs no"
    " images or sandboxes: `zlayerd setup worker` installs a profile that allows them"
)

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
    check_join(servers, is_joining=join is not None)
    daemon = _Daemon("server", config, data_dir, settings, {}, single_server_defaults(raft))
    check_raft(daemon.config, raft, knows_id=daemon.knows_id)
    if raft is not None:
        daemon.command += ["--raft", raft]
    daemon.name_servers(servers)
    require_server_config(daemon.config)
    daemon.print_unit(user, token=("--join", join), guard=guard)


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
    flags = {"cluster.servers": servers or None}
    daemon = _Daemon("worker", config, data_dir, settings, flags, WORKER_DEFAULTS)
    daemon.name_servers(servers)
    token_file = token_file or settings_of(daemon.config).token.file
    daemon.print_unit(user, token=("--token-file", token_file), guard=guard)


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
        self.role = role
        self.command = [*program(), role]
        if config is not None:
            config = config.absolute()
            self.command += ["--config", str(config)]
        if data_dir is not None:
            data_dir = data_dir.absolute()
            flags = {**flags, "data_dir": str(data_dir)}
        configuration = resolve_config(config, flags, settings, implied=implied, env={})
        self.found, self.config = configuration, configuration.config
        self.knows_id = is_chosen(configuration, "cluster", "node_id")
        if not is_chosen(configuration, "data_dir"):
            data_dir = _DATA_DIR
        self.data_dir = (
            configuration.config.data_dir if is_chosen(configuration, "data_dir") else _DATA_DIR
        )
        if data_dir is not None:
            self.command += ["--data-dir", str(data_dir)]
        for text in settings or ():
            self.command += ["--set", text]

    def name_servers(self, addresses: Sequence[str] | None) -> None:
        """Add the servers that it dials."""
        for address in addresses or ():
            self.command += ["--server", address]

    def print_unit(self, user: str | None, *, token: tuple[str, Path | None], guard: bool) -> None:
        """Print the unit.

        Args:
            user: that it runs as; None for the default.
            token: the daemon's option for a file with a token, and the file, if any.
            guard: whether it is the unit of the replicas' guard, not the daemon's.
        """
        option, file = token
        replica_user = self.config.services.user if units.runs_replicas(self.config) else None
        if user is None:
            user = "zlayer" if replica_user is None else "root"
        if replica_user is not None and user not in ("root", "0", replica_user):
            raise typer.BadParameter(
                f"only root can run replicas as {replica_user} (services.user)", param_hint="--user"
            )
        unit = units.build_unit(
            self.role,
            self.found,
            self.data_dir,
            command=self.command,
            user=user,
            token=None if file is None else (option, file.absolute()),
        )
        if guard:
            if unit.stop_secs is None:
                raise typer.BadParameter(
                    "this daemon runs no replicas, so it needs no guard unit", param_hint="--guard"
                )
            print(units.guard_text(unit), end="")
            return
        print(unit.text(), end="", flush=True)
        if file is not None and (warning := credentials_warning(user)):
            print(warning, file=sys.stderr)
        if self.role == "worker" and self.data_dir == _DATA_DIR:
            print(_SHARED_FOLDER, file=sys.stderr)
        if units.needs_profile(self.config, user):
            print(_NO_PROFILE.format(user=user), file=sys.stderr)

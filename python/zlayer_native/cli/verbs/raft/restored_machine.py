"""`restore --set-up`: makes this machine the restored server, as `zlayerd setup server` does."""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from zlayer_native.cli import output
from zlayer_native.cli.verbs.daemons.setup import set_up_machine
from zlayer_native.cli.verbs.raft.restored_files import Owner
from zlayer_native.cli.verbs.raft.stopped_server import StoppedServer
from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.model.scalars.addresses import split
from zlayer_native.node.daemon.settings import is_chosen
from zlayer_native.node.setup import links, preflight, steps, systemctl
from zlayer_native.node.setup.daemon import Daemon, installed
from zlayer_native.node.setup.folders import SERVER_DIR, data_dir_of
from zlayer_native.node.setup.request import Request
from zlayer_native.node.setup.server_addresses import host_of
from zlayer_native.node.setup.target import CONFIGS, SERVER_USER
from zlayer_native.node.setup.units import runs_replicas
from zlayer_native.system.files import presence
from zlayer_native.system.files.limited_input import read_limited
from zlayer_native.system.machine.fstab import missing_mount
from zlayer_native.system.network.own_addresses import is_own

_CONFIG = CONFIGS / "server.yaml"
_CONFIG_BYTES_MAX = 1 << 20
#: Seconds for the restored server to start, as in `zlayerd setup`.
_START_SECS = 20 * 60


class RestoredMachine:
    """The server that this machine will run. Nothing is changed before `create_account`.

    Args:
        config: the option `--config`.
        saved_config: a copy of the old server's file, used if this machine has no configuration.
        data_dir: the option `--data-dir`.
        node_id: the option `--node-id`.

    Attributes:
        server: the folders that the restore writes to.

    Raises:
        ZLayerError: this machine can't be set up as a server.
    """

    def __init__(
        self,
        config: Path | None,
        saved_config: Path | None,
        data_dir: Path | None,
        node_id: int | None,
    ) -> None:
        with preflight.machine_for_setup():
            unit = installed("server")
        daemon = unit or Daemon(role="server")
        if systemctl.state_of(daemon.unit).state not in ("inactive", "failed"):
            raise ConfigError(f"a server runs on this machine: run `systemctl stop {daemon.unit}`")
        file = config or daemon.config_file or (_CONFIG if presence.exists(_CONFIG) else None)
        self._saved_config = saved_config if file is None and unit is None else None
        if file := file or self._saved_config:
            daemon = replace(daemon, options=[*daemon.options, ("--config", str(file.absolute()))])
        self._resolved = daemon.resolve()
        self._has_config = bool(file or unit)
        configured = data_dir_of(daemon) if self._has_config else SERVER_DIR
        data_dir = (data_dir or configured).absolute()
        if point := missing_mount(data_dir):
            raise ConfigError(
                f"{data_dir} is on {point}, which is not mounted: run `mount {point}`"
            )
        self.server = StoppedServer.find(file, data_dir, node_id)
        default_user = "root" if runs_replicas(self._resolved.config) else SERVER_USER
        self._user = unit.user if unit else default_user
        changes = {} if data_dir == configured else {"data_dir": str(data_dir)}
        self._request = Request(role="server", config=config, user=self._user, changes=changes)

    def check(self, cluster_id: str, server_id: int, servers: Mapping[str, Sequence[str]]) -> None:
        """Check that this machine can take the place of a server, whose addresses the backup has.

        Raises:
            ConfigError: it has another address or configuration.
        """
        config = self._resolved.config
        if config.cluster_id not in (None, cluster_id):
            raise ConfigError(
                f"{self.server.config} is the configuration of cluster {config.cluster_id}, but the"
                f" backup belongs to {cluster_id}: move that file away, or pass --config"
            )
        addresses = servers.get(str(server_id), ())
        if not self._has_config:
            self._configure_from(server_id, addresses)
        if addresses and not is_chosen(self._resolved, "cluster", "raft_bind"):
            host = split(addresses[0])[0]
            if not is_own(host):
                raise ConfigError(
                    f"the keys are those of server {server_id}, which the workers know at {host},"
                    " and that is no address of this machine: give the machine that address, or"
                    " use the keys of the server that it replaces"
                )

    def _configure_from(self, server_id: int, addresses: Sequence[str]) -> None:
        if len(addresses) < 2:
            raise ConfigError(
                f"the backup has no worker port of server {server_id}, so its configuration is"
                " needed: pass that file with --config. For a single node, it needs only"
                " `cluster: {mode: single-node}` and `services: {user: zlayer-apps}`"
            )
        raft_addr, worker_addr = addresses
        host = host_of(raft_addr)
        peer = {"id": server_id, "raft_addr": raft_addr, "api_addr": f"{host}:3669"}
        changes = {
            **self._request.changes,
            "cluster.mode": "worker-tier",
            "cluster.role": "server",
            "cluster.node_id": server_id,
            "cluster.peers": [peer],
            "cluster.worker_advertise": worker_addr,
            "cluster.worker_grpc_addr": f"{'[::]' if ':' in host else '0.0.0.0'}:"  # noqa: S104 - workers need it
            f"{split(worker_addr)[1]}",
        }
        self._request = replace(self._request, advertise=host, changes=changes)
        output.note("warning: no configuration was saved, so the server gets the default settings")

    def create_account(self) -> Owner:
        """Create the server's account unless it exists, and return it."""
        steps.carry_out([*steps.account_steps([self._user])], output.plain_line)
        return Owner.of(self._user)

    def start(self) -> None:
        """Write the configuration and the unit, and start the server on the restored files."""
        try:
            if self._saved_config is not None:
                output.plain_line(f"copy {self._saved_config} to {_CONFIG}")
                links.make_public_folder(CONFIGS)
                _CONFIG.write_bytes(read_limited(self._saved_config, _CONFIG_BYTES_MAX))
                _CONFIG.chmod(0o644)
            set_up_machine(self._request, _START_SECS, dry_run=False, remove=False, yes=True)
        except ZLayerError as error:
            options = {
                "--advertise": self._request.advertise,
                "--config": self._request.config,
                "--data-dir": self._request.changes.get("data_dir"),
            }
            words = (str(word) for pair in options.items() if pair[1] for word in pair)
            command = shlex.join(["zlayerd", "setup", "server", *words])
            error.add_note(
                f"hint: the backup has been restored to {self.server.data_dir}, so do not repeat"
                f" that; remove the cause, and run `{command}`"
            )
            raise

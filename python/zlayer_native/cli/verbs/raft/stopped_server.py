"""Locates the state of a stopped server, for the commands that work on its files."""

from dataclasses import dataclass
from pathlib import Path

lazy from zlayer_native.node.config import CaConfig
lazy from zlayer_native.node.daemon.settings import (
    is_chosen,
    resolve_config,
    single_server_defaults,
)


@dataclass(frozen=True)
class StoppedServer:
    """Folders and id of a server, as its start will find them."""

    data_dir: Path
    #: Folder of the cluster's CA and keys.
    ca_dir: Path
    #: None unless an option or the configuration sets it.
    node_id: int | None
    config: Path | None
    #: Where the passphrase of sealed keys comes from.
    ca: "(CaConfig)"

    @classmethod
    def find(cls, config: Path | None, data_dir: Path, node_id: int | None) -> StoppedServer:
        """Read the server's file and variables; `data_dir` and `node_id` win over them.

        Raises:
            ConfigError: the configuration can't be used.
        """
        settings = resolve_config(
            config, {"data_dir": str(data_dir)}, implied=single_server_defaults()
        )
        cluster = settings.config.cluster
        if node_id is None and is_chosen(settings, "cluster", "node_id"):
            node_id = getattr(cluster, "node_id", None)
        ca_dir = getattr(cluster, "worker_ca_dir", None) or data_dir / "cluster"
        return cls(data_dir, ca_dir, node_id, config, settings.config.ca)

    @property
    def start_command(self) -> str:
        """The command that starts it."""
        file = "" if self.config is None else f" -c {self.config}"
        return f"zlayerd server{file} --data-dir {self.data_dir}"

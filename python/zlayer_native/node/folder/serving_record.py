"""The file in which the serving process tells its guests what it runs."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Any

from zlayer_native.errors import ConfigError, NotSupported
from zlayer_native.system.files import private_files as files
lazy from zlayer_native.node.config import Config
lazy from zlayer_native.node.config.default_config import DefaultConfig

_FILE = "run/serving.json"
#: Version of this file, and of the calls over the sockets. It rises if a guest of the release
#: before would not work.
_FORMAT = 1
#: Keys in which a guest may differ. The members are in the log, and each process logs for itself.
_UNCOMPARED = ("data_dir", "log", "cluster.peers")


@dataclass(frozen=True, kw_only=True)
class ServingRecord:
    """The folder's latest server. The record outlasts it, for the guest that takes over.

    Attributes:
        pid: id of the serving process.
        version: its version of zlayer-native.
        is_daemon: whether it is `zlayerd server`, from which no guest takes over.
        mode: the cluster's mode.
        node_id: id of the server.
        cluster_id: id of the cluster.
        api_url: URL of the HTTP API; empty if it is not served.
        config: the keys of its configuration that were set.
        settings: all keys of its configuration.
        refusal: why it has no sockets for guests; empty if it has them.
    """

    pid: int
    version: str
    is_daemon: bool
    mode: str
    node_id: int
    cluster_id: str
    api_url: str
    config: dict[str, Any]
    settings: dict[str, Any]
    refusal: str = ""

    @classmethod
    def read(cls, data_dir: Path) -> ServingRecord | None:
        """Return the record of a folder; None if it has none that can be read.

        Raises:
            NotSupported: the server is of a release that this one can't be a guest of.
        """
        try:
            stored = json.loads((data_dir / _FILE).read_bytes())
            if stored["format"] != _FORMAT:
                raise NotSupported(
                    f"process {stored['pid']} serves {data_dir} with zlayer-native"
                    f" {stored['version']}, whose guests need the same version: upgrade all"
                    " processes of this folder together"
                )
            return cls(**{field.name: stored[field.name] for field in fields(cls)})
        except OSError, ValueError, KeyError, TypeError:
            return None

    def write(self, data_dir: Path) -> None:
        """Replace the folder's record; raises as `write_private`."""
        content = json.dumps({"format": _FORMAT, **asdict(self)})
        # Guests wait for this write, and no guest outlasts a power cut.
        files.write_private(data_dir / _FILE, content.encode(), sync=False)

    def check_guest(self, data_dir: Path, config: Mapping[str, Any], *, serve_api: bool) -> None:
        """Check that the keys which a guest has set agree with the running server.

        Raises:
            ConfigError: they don't; it has a line for each key.
        """
        running = self.settings | {"cluster_id": self.cluster_id}
        problems = [*_contradictions(config, running)]
        if serve_api and not self.api_url:
            problems.append("serve_api: got True, but the running server does not serve the API")
        if problems:
            advice = (
                f"process {self.pid} serves {data_dir} with another configuration: use the same"
                " one, or close the folder in all processes before you change it"
            )
            raise ConfigError("\n".join([advice, *problems]), problems=problems)


def plain_config(config: Config | DefaultConfig, *, only_set: bool) -> dict[str, Any]:
    """Return a configuration as JSON's types, with paths that hold in any working directory."""

    def plain(value: Any) -> Any:
        return str(value.absolute()) if isinstance(value, Path) else dict(value)

    document = config.model_dump(exclude_unset=only_set)
    if only_set and "cluster" in document:  # The class of a mode implies these keys.
        document["cluster"] |= config.cluster.model_dump(include={"mode", "role"})
    plain_document: dict[str, Any] = json.loads(json.dumps(document, default=plain))
    return plain_document


def _contradictions(
    wanted: Mapping[str, Any], running: Mapping[str, Any], block: str = ""
) -> Iterator[str]:
    for name, value in wanted.items():
        key, actual = block + name, running.get(name)
        if key in _UNCOMPARED or name not in running or value == actual:
            continue
        if isinstance(value, dict) and isinstance(actual, dict):
            yield from _contradictions(value, actual, f"{key}.")
        else:
            yield f"{key}: got {value!r}, but the running server has {actual!r}"

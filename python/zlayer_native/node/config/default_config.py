"""The configuration of a server that sets nothing but its data folder.

It needs no validation beyond the path, so it does without the models and without pydantic, which
would take longer to load than the rest of the server's start.
"""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

from zlayer_native.model.validation.paths import parse_path
from zlayer_native.node.config.defaults import DEFAULTS
from zlayer_native.node.config.host_name import host_name
lazy from zlayer_native.node.config import Config


class DefaultConfig:
    """Has the values of `Config(data_dir=…)`, for the keys that a single node's start reads.

    Raises:
        ValueError: the path is not valid. `Config` reports why.
    """

    model_fields_set = frozenset({"data_dir"})

    def __init__(self, data_dir: str | Path) -> None:
        self.data_dir = parse_path(str(data_dir))
        self.name = host_name()
        self.advertise: str | None = DEFAULTS["advertise"]
        self.cluster_id: str | None = DEFAULTS["cluster_id"]
        self.artifacts = _block(DEFAULTS["artifacts"])
        self.ca = _block(DEFAULTS["ca"])
        self.cluster = _block(DEFAULTS["cluster"])
        self.dns = _block(DEFAULTS["dns"])
        self.services = _block(DEFAULTS["services"])

    def model_dump(self, *, exclude_unset: bool = False) -> dict[str, Any]:
        """Return what `Config.model_dump` would."""
        given = {"data_dir": self.data_dir}
        return given if exclude_unset else {"name": self.name, **given, **DEFAULTS}


def as_model(config: Config | DefaultConfig) -> Config:
    """Return the whole configuration, for the parts of a server that read further keys."""
    return Config(data_dir=config.data_dir) if isinstance(config, DefaultConfig) else config


def _block(values: dict[str, Any]) -> Any:
    items = values.items()
    return SimpleNamespace(
        {key: _block(value) if isinstance(value, dict) else value for key, value in items}
    )

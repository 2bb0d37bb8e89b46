"""A running daemon's configuration: which keys SIGHUP reloads, and which need a restart."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.node.daemon import logs
from zlayer_native.system.files import presence
from zlayer_native.system.log import get_logger

_log = get_logger("zlayer.daemon")

#: Keys that a reload applies; the last two only if HTTPS is already in use.
_RELOADABLE_KEYS = ("log.level", "http.cert_file", "http.key_file")


class LiveConfig[Config]:
    """Configuration that is in force in this process.

    Args:
        config: the configuration as read at the start.
        file: the file that it came from, if any.
        read: reads it again, with the variables and flags of this process.
        values_of: returns its values by key, such as `http.bind`.
    """

    def __init__(
        self,
        config: Config,
        file: Path | None,
        read: Callable[[], Config],
        values_of: Callable[[Config], Mapping[str, Any]],
    ) -> None:
        self._config = config
        self._values_of = values_of
        self._started = values_of(config)
        # A pipe can't be read a second time.
        self._is_readable = file is None or (str(file) != "-" and presence.is_file(file))
        self._read = read

    def reload(self) -> Config:
        """Reread the configuration and apply its log level; return the configuration in effect.

        An invalid configuration is logged and changes nothing. Changed keys that need a restart are
        logged too.
        """
        try:
            config = self._read() if self._is_readable else self._config
            values = self._values_of(config)
            logs.set_level(values["log.level"])
        except (ZLayerError, OSError, ValueError) as error:
            _log.error("the configuration was not reloaded", why=str(error))
            return self._config
        self._config = config
        _log.info("reloaded", log_level=values["log.level"])
        if restart_keys := self._keys_needing_restart(values):
            _log.warning(
                "these keys have changed, and take effect after a restart", keys=restart_keys
            )
        return config

    def _keys_needing_restart(self, values: Mapping[str, Any]) -> list[str]:
        has_https = self._started["http.cert_file"] and values["http.cert_file"]
        live = _RELOADABLE_KEYS if has_https else _RELOADABLE_KEYS[:1]
        keys = self._started.keys() | values.keys()
        changed = {key for key in keys if self._started.get(key) != values.get(key)}
        return sorted(changed.difference(live))

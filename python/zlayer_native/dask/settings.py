"""The settings of `dask.config` that the scheduler and the workers get from their caller."""

import json
import warnings
from collections.abc import Mapping
from typing import Any

import dask.config

#: Settings that describe the caller, or that the cluster sets itself.
_CALLER_SETTINGS = {
    ("config",),
    ("root-config",),
    ("internal-inherit-config",),
    ("scheduler",),
    ("scheduler-address",),
    ("shuffle",),
    ("distributed", "comm", "tls"),
}


def changed_settings() -> str:
    """Return the settings that differ from Dask's defaults, encoded by `dask.config.serialize`."""
    changed = _differences_from_defaults(
        dask.config.config, dask.config.merge(*dask.config.defaults), ()
    )
    return str(dask.config.serialize(changed))


def _differences_from_defaults(
    settings: Mapping[str, Any], defaults: Mapping[str, Any], parent: tuple[str, ...]
) -> dict[str, Any]:
    changed = {}
    for key, value in settings.items():
        path = (*parent, str(key).replace("_", "-"))
        if path in _CALLER_SETTINGS:
            continue
        if isinstance(value, Mapping):
            default = defaults.get(key)
            if nested := _differences_from_defaults(
                value, default if isinstance(default, Mapping) else {}, path
            ):
                changed[key] = nested
            continue
        try:
            if json.dumps(value) != json.dumps(defaults.get(key)) or key not in defaults:
                changed[key] = value
        except TypeError, ValueError:
            reason = f"the setting {'.'.join(path)} is not JSON data, so the workers do not get it"
            warnings.warn(reason, stacklevel=2)
    return changed

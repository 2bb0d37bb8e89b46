"""The page of the configuration's keys, from the models that read it."""

import json

from references.markdown import table
from zlayer_native.node.config.display.reference import Key, reference

_HEADERS = ("key", "takes", "default", "in mode", "since", "meaning")


def page() -> str:
    """Return the page."""
    return (
        "# Configuration\n\nOne file in YAML, TOML or JSON. `ZLAYER_…` variables and options go"
        " before it: `http.bind` is `ZLAYER_HTTP__BIND`, or `--set http.bind=…`. `[]` stands for an"
        " item of a list. `zlayerd config show --resolved` says where each value came from.\n\n"
        "A file that has `mode` and no other top-level key of this table is the `cluster` block"
        " alone. YAML may use anchors and merge keys. A file has at most 1 MiB.\n\n"
        + table(_HEADERS, map(_row, reference()))
    )


def _row(key: Key) -> tuple[str, ...]:
    takes = ", ".join(filter(None, (key.kind, key.values)))
    default = "required" if key.required else f"`{json.dumps(key.default)}`"
    if not key.required and key.default is None:
        default = ""
    modes = ", ".join(key.modes) or "all"
    return f"`{key.key}`", takes, default, modes, key.since, key.text

"""Display of every value of a configuration with its origin."""

import json
from typing import Literal

from zlayer_native.model.reporting.origins import dotted, leaves
from zlayer_native.model.text.text_table import aligned
from zlayer_native.node.config.display.plain import to_data
from zlayer_native.node.config.display.rendering import toml_text, yaml_text
from zlayer_native.node.config.load import Resolved

_TITLES = ("KEY", "VALUE", "ORIGIN")


def show_resolved(
    resolved: Resolved,
    format: Literal["table", "yaml", "json", "toml"] = "table",
    *,
    origins: bool = True,
) -> str:
    """Return every value and its origin: default, implied, file and line, variable or flag.

    YAML and TOML are documents with the origins as comments; JSON is a map of dotted key to
    `{"value": …, "origin": …}`. The output has no secrets, because loading rejects values that look
    like one.

    Args:
        resolved: the result of `resolve`.
        format: layout or language of the text.
        origins: False leaves the origins out of a table.
    """
    data = to_data(resolved.config)
    if format in ("yaml", "toml"):
        text = yaml_text if format == "yaml" else toml_text
        return text(data, lambda path: f"  # {resolved.origin_of(path)}")
    rows = [(path, value, str(resolved.origin_of(path))) for path, value in leaves(data)]
    if format == "json":
        document = {
            dotted(path): {"value": value, "origin": origin} for path, value, origin in rows
        }
        return json.dumps(document, indent=2) + "\n"
    cells = [_TITLES, *((dotted(path), _cell(value), origin) for path, value, origin in rows)]
    columns = cells if origins else [row[:2] for row in cells]
    return "".join(f"{line}\n" for line in aligned(columns))


def _cell(value: object) -> str:
    if value is None:
        return "-"
    return value if isinstance(value, str) else json.dumps(value)

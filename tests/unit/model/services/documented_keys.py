"""Compares the keys of a file with those in the manual."""

import json
import re
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from zlayer_native.model.reporting.registry import model_at

KEYS = (Path(__file__).parents[4] / "docs/reference/file-keys.md").read_text()


def defaults(model: type[BaseModel], above: str = "") -> dict[str, str]:
    """Every key of the file with its default as it is written there; "" for none."""
    found = {}
    for key, field in model.model_fields.items():
        block = model_at(model, (key,), {})
        if block is None or not isinstance(field.default, BaseModel):
            found[above + key] = _written(field.get_default(call_default_factory=True))
        if block is not None:
            found |= defaults(block, f"{above}{key}.")
    return found


def _written(value: Any) -> str:
    if value is None or not isinstance(value, str | int | float | dict):
        return ""
    return value if isinstance(value, str) else json.dumps(value)


def documented(heading: str) -> dict[str, str]:
    """The keys and defaults that the reference gives for `Services` or `Jobs`."""
    sections = dict(part.split("\n", 1) for part in KEYS.split("\n## "))
    text = sections["Services and jobs"] + sections[heading]
    return dict(re.findall(r"^\| `([\w.]+)` \| (?:`([^`]*)`)? ?\| ", text, re.MULTILINE))

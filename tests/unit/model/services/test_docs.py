"""The manual has every key with its default, and its example is valid."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from zlayer_native.model.reporting.registry import model_at
from zlayer_native.model.services import Service, read_services

PAGE = (Path(__file__).parents[4] / "docs/guides/services.md").read_text()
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


def test_the_table_has_every_key_and_its_default() -> None:
    assert documented("Services") == defaults(Service)


def test_the_example_is_valid(tmp_path: Path) -> None:
    file = tmp_path / "embedder.yaml"
    file.write_text(PAGE.partition("```yaml\n")[2].partition("```")[0])
    assert read_services(str(file))[0].resources.devices == {"gpu": 1}

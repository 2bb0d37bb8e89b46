"""The difference between two declarations."""

from __future__ import annotations

import difflib
from collections.abc import Mapping
from typing import Any


def difference(
    old: Mapping[str, Any], new: Mapping[str, Any], labels: tuple[str, str]
) -> list[str]:
    """Return the lines of a unified diff of two declarations as YAML; none if they are equal."""
    from zlayer_native.model.text.yaml_text import yaml_text

    # The cluster fills this key in.
    old = {key: value for key, value in old.items() if key != "image_digests" or key in new}
    before, after = (
        yaml_text(declaration).splitlines() if declaration else []
        for declaration in (_order_keys_like(new, old), new)
    )
    return [*difflib.unified_diff(before, after, *labels, lineterm="")]


def _order_keys_like(model: Any, value: Any) -> Any:
    """Order the shared keys of `value` like those of `model`, at any depth, for a stable diff."""
    if not (isinstance(model, Mapping) and isinstance(value, Mapping)):
        return value
    shared = (key for key in model if key in value)
    keys = [next(shared) if key in model else key for key in value]
    return {key: _order_keys_like(model.get(key), value[key]) for key in keys}

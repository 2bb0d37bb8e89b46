"""The difference between two declarations."""

import difflib
from collections.abc import Mapping
from typing import Any

from zlayer_native.model.workload.private_parts import masked
lazy from zlayer_native.model.text.yaml_text import yaml_text


def difference(
    old: Mapping[str, Any], new: Mapping[str, Any], labels: tuple[str, str]
) -> list[str]:
    """Return the lines of a unified diff of two declarations as YAML; none if they are equal.

    The values of `env` and passwords are masked, since a diff often ends up in the log of a CI job.
    """
    # The cluster fills this key in.
    old = {key: value for key, value in old.items() if key != "image_digests" or key in new}
    shown_old = masked(old)
    shown_new = _with_changes_marked(old, new, shown_old, masked(new))
    before, after = (
        yaml_text(declaration).splitlines() if declaration else []
        for declaration in (_order_keys_like(shown_new, shown_old), shown_new)
    )
    return [*difflib.unified_diff(before, after, *labels, lineterm="")]


def _with_changes_marked(old: Any, new: Any, shown_old: Any, shown_new: Any) -> Any:
    """Return `shown_new`, with a mark on each text whose change its mask would hide."""
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        return shown_new | {
            key: _with_changes_marked(old[key], new[key], shown_old[key], shown_new[key])
            for key in old.keys() & new.keys()
        }
    if isinstance(old, list) and isinstance(new, list):
        marked = [*map(_with_changes_marked, old, new, shown_old, shown_new, strict=False)]
        return marked + shown_new[len(marked) :]
    return f"{shown_new} (changed)" if old != new and shown_old == shown_new else shown_new


def _order_keys_like(model: Any, value: Any) -> Any:
    """Order the shared keys of `value` like those of `model`, at any depth, for a stable diff."""
    if not (isinstance(model, Mapping) and isinstance(value, Mapping)):
        return value
    shared = (key for key in model if key in value)
    keys = [next(shared) if key in model else key for key in value]
    return {key: _order_keys_like(model.get(key), value[key]) for key in keys}

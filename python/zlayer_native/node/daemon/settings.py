"""Configuration of a daemon from its file, its environment and its flags."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from zlayer_native.errors import ConfigError
from zlayer_native.node.config.repeated_options import warn_of_repeats

if TYPE_CHECKING:
    from zlayer_native.node.config.load import Resolved


def resolved(
    path: Path | None,
    flags: Mapping[str, Any],
    settings: Sequence[str] | None = None,
    *,
    implied: Mapping[str, Any],
    env: Mapping[str, str] | None = None,
) -> Resolved:
    """Load and check the configuration; print advice to standard error.

    Args:
        path: the file, if any.
        flags: values by dotted key; None stands for a flag that was not given.
        settings: texts of `--set KEY=VALUE`; they win over the other flags.
        implied: the verb's defaults when no source has `cluster.mode`.
        env: the environment; None takes this process's own.

    Raises:
        ConfigError: with a line for each problem.
    """
    from zlayer_native.node.config import advise
    from zlayer_native.node.config.load import resolve

    given = {key: value for key, value in flags.items() if value is not None}
    for text in settings or ():
        key, equals, value = text.partition("=")
        if not equals or not key:
            raise ConfigError(f"--set {text!r}: expected KEY=VALUE, such as cluster.node_id=2")
        given[key] = value
    found = resolve(path, env=env, flags=given, implied=implied)
    for key, count in Counter(text.partition("=")[0] for text in settings or ()).items():
        warn_of_repeats(f"--set {key}", count)
    for advice in advise(found.config, found.origin_of):
        if advice.origin.kind in ("default", "implied"):
            continue  # Nobody chose it: `zlayerd config validate` prints it, a start does not.
        print(f"warning: {advice}", file=sys.stderr)
    return found


def is_chosen(found: Resolved, *path: str | int) -> bool:
    """Whether the value was set: it is neither a default nor implied by the verb."""
    return found.origin_of(path).kind not in ("default", "implied")

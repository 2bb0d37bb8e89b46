"""Configuration of a daemon from its file, its environment and its flags."""

import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.errors import ConfigError
from zlayer_native.node.config.repeated_options import warn_of_repeats
lazy from zlayer_native.node.config.load import Resolved, resolve

#: A server's default addresses, reachable only from this machine.
_RAFT_ADDR, _API_ADDR = "127.0.0.1:3671", "127.0.0.1:3669"


def single_server_defaults(raft: str | None = None) -> dict[str, Any]:
    """Return the defaults of `zlayerd server` without a configured cluster mode.

    Args:
        raft: `host:port` where other servers will dial this one; port 0 takes a free one.
    """
    is_any_port = raft is not None and raft.endswith(":0")
    raft_addr = _RAFT_ADDR if raft is None or is_any_port else raft
    implied: dict[str, Any] = {
        "cluster.mode": "worker-tier",
        "cluster.role": "server",
        "cluster.node_id": 1,
        "cluster.peers": [{"id": 1, "raft_addr": raft_addr, "api_addr": _API_ADDR}],
    }
    if is_any_port:
        implied["cluster.raft_bind"] = raft
    return implied


def resolve_config(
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
        env: the environment; None uses `os.environ`.

    Raises:
        ConfigError: with a line for each problem.
    """
    given = {key: value for key, value in flags.items() if value is not None}
    for text in settings or ():
        key, equals, value = text.partition("=")
        if not equals or not key:
            raise ConfigError(f"--set {text!r}: expected KEY=VALUE, such as cluster.node_id=2")
        given[key] = value
    result = resolve(path, env=env, flags=given, implied=implied)
    for key, count in Counter(text.partition("=")[0] for text in settings or ()).items():
        warn_of_repeats(f"--set {key}", count)
    for advice in result.advice_at_start():
        if advice.origin.kind in ("default", "implied"):
            continue  # Not set by the user, so only `zlayerd config validate` mentions it.
        print(f"warning: {advice}", file=sys.stderr)
    return result


def is_chosen(result: Resolved, *path: str | int) -> bool:
    """Whether the user set the value: it is neither a default nor implied by the subcommand."""
    return result.origin_of(path).kind not in ("default", "implied")

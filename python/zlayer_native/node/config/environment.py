"""Configuration from environment variables: `ZLAYER_` and the key in capitals, nested with `__`.

    ZLAYER_DATA_DIR=/srv/zlayer
    ZLAYER_HTTP__BIND=127.0.0.1:3669
    ZLAYER_CLUSTER__HEARTBEAT_MIN_TTL=15s
    ZLAYER_CLUSTER__SERVERS=10.0.0.1:3670,10.0.0.2:3670
    ZLAYER_LOG=info,zlayer_raft=debug            # Short for ZLAYER_LOG__LEVEL.

Variables that Kubernetes sets for Services, such as `ZLAYER_SERVICE_HOST`, are ignored. So are
those that the cluster sets for replicas, and `zlayerd lock` for its command. Any other unknown name
is an error.

The module `texts` describes how lists and labels are written. Labels are added to those of the
file; lists replace it. An empty variable means null: it unsets an optional key, and is an error for
any other.
"""

import re
from collections.abc import Mapping

from zlayer_native.model.reporting.origins import Layer, Origin
from zlayer_native.model.reporting.problems import PROBLEMS_MAX, ConfigProblem, nearest
from zlayer_native.node.config.keys import kinds
from zlayer_native.node.config.text_values import put_text

PREFIX = "ZLAYER_"
#: Variables that are not configuration keys: they tell the CLI where to find a server, and a daemon
#: where to find its guard.
OTHER_VARIABLES = frozenset(
    {
        "ZLAYER_ADDR",
        "ZLAYER_CACERT",
        "ZLAYER_CONFIG",
        "ZLAYER_CONTEXT",
        "ZLAYER_GUARD_PROGRAM",
        "ZLAYER_OUTPUT",
        "ZLAYER_TIMEOUT",
        "ZLAYER_TOKEN",
        "ZLAYER_TOKEN_FILE",
    }
)
#: Prefix of the variables for CLI options, such as `ZLAYER_CLI_NODE_DRAIN_DEADLINE`.
_OPTION_PREFIX = "ZLAYER_CLI_"
#: Alias of `ZLAYER_LOG__LEVEL`, which takes precedence.
_LOG_VARIABLE = "ZLAYER_LOG"
#: Variables that Kubernetes sets in every pod for a Service called `zlayer` or `zlayer-…`.
_SERVICE = re.compile(
    r"ZLAYER_(?:[A-Z0-9_]+_)?"
    r"(?:SERVICE_HOST|SERVICE_PORT(?:_[A-Z0-9_]+)?|PORT_[0-9]+_(?:TCP|UDP|SCTP)(?:_(?:PROTO|PORT|ADDR))?)"
)
#: Also set by Kubernetes; only the value distinguishes it from a misspelt key.
_SERVICE_PORT = re.compile(r"ZLAYER_(?:[A-Z0-9_]+_)?PORT")
_SERVICE_URL = re.compile(r"(?:tcp|udp|sctp)://")
#: Always set when the cluster or `zlayerd lock` starts a process.
_FENCE = "ZLAYER_FENCE"
_REPLICA_VARIABLE = re.compile(
    r"ZLAYER_(?:FENCE|GUARD|REPLICA|SERVICE|SLOT|VERSION|NODE_ID|DEVICES_[A-Z0-9_]+)"
)
_EXPECTED = "a key of the configuration, such as ZLAYER_DATA_DIR or ZLAYER_CLUSTER__MODE"


def read_environment(env: Mapping[str, str]) -> tuple[Layer, list[ConfigProblem]]:
    """Read all `ZLAYER_` variables; return their values and their problems."""
    known = {PREFIX + "__".join(map(str, path)).upper(): path for path in kinds()}
    known[_LOG_VARIABLE] = ("log", "level")
    layer = Layer()
    problems: list[ConfigProblem] = []
    for name in sorted(env):
        if (
            not name.startswith(PREFIX)
            or name.startswith(_OPTION_PREFIX)
            or name in OTHER_VARIABLES
        ):
            continue
        if len(problems) > PROBLEMS_MAX:
            break
        origin = Origin("env", name if name.isprintable() else ascii(name))
        path = known.get(name)
        if path is None and (
            is_kubernetes_variable(name, env[name]) or _is_set_by_cluster(name, env)
        ):
            continue
        if path is None:
            # Compare without the prefix, which would make all names look similar.
            block_keys = [variable for variable in known if variable.startswith(f"{name}__")]
            names = [
                variable.removeprefix(PREFIX)
                for variable in block_keys or (*known, *OTHER_VARIABLES)
            ]
            closest = nearest(name.removeprefix(PREFIX), names)
            hint = f", did you mean {PREFIX}{closest}?" if closest else ""
            problems.append(ConfigProblem((), f"unknown variable{hint}", _EXPECTED, origin=origin))
            continue
        problems += put_text(layer, path, env[name], origin)
    return layer, problems


def _is_set_by_cluster(name: str, env: Mapping[str, str]) -> bool:
    """Whether the cluster or `zlayerd lock` set this variable for the process."""
    return _FENCE in env and _REPLICA_VARIABLE.fullmatch(name) is not None


def is_kubernetes_variable(name: str, value: str) -> bool:
    """Return whether Kubernetes sets such a variable for a Service."""
    if _SERVICE.fullmatch(name):
        return True
    return _SERVICE_PORT.fullmatch(name) is not None and _SERVICE_URL.match(value) is not None

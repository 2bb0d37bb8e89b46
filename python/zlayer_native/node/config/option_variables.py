"""Environment variables for options: `ZLAYER_CLI_NODE_DRAIN_DEADLINE` is `node drain --deadline`.

This module avoids typer, because `zlayerd worker` reads these variables too.
"""

from collections.abc import Collection, Mapping

lazy from zlayer_native.node.config.environment import is_kubernetes_variable

#: Prefix of option variables. The configuration loader ignores them.
PREFIX = "ZLAYER_CLI_"
#: Error message for a variable that matches no option.
UNKNOWN = "no option has this variable"
#: Prefixes of options that confirm a dangerous action. They have no variable, since one left in a
#: shell profile would confirm every time.
_CONFIRMING = ("--yes", "--even-", "--force")


def has_variable(flag: str) -> bool:
    """Return whether an option, given by its long form, can be set by a variable."""
    return not flag.startswith(_CONFIRMING)


def option_variable(command: Collection[str], flag: str) -> str:
    """Return the variable of an option.

    Args:
        command: names of the command, such as `("node", "drain")`.
        flag: the option's long form, such as `--deadline`.
    """
    return _variable(*command, flag.removeprefix("--"))


def unknown_variable(verb: str, known: Collection[str], env: Mapping[str, str]) -> str | None:
    """Return a set variable that has the verb's prefix but matches none of its options, or None.

    Variables that Kubernetes sets for a Service called `zlayer-cli` are ignored.
    """
    prefix = f"{_variable(verb)}_"
    unknown = [name for name in env if name.startswith(prefix) and name not in known]
    if not unknown:
        return None
    return next((name for name in unknown if not is_kubernetes_variable(name, env[name])), None)


def _variable(*words: str) -> str:
    return PREFIX + "_".join(words).replace("-", "_").upper()

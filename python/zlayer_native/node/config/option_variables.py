"""Variables that stand for options: `ZLAYER_CLI_NODE_DRAIN_DEADLINE` is `node drain --deadline`.

It needs no typer: `zlayerd worker` has such variables, too.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

#: Begins the variables of options. The configuration passes them over.
PREFIX = "ZLAYER_CLI_"
#: What a variable is told that is no option's.
UNKNOWN = "no option has this variable"
#: Begin the options that confirm what is dangerous: a variable that was left in a profile would
#: confirm for ever.
_CONFIRMING = ("--yes", "--even-", "--force")


def has_variable(flag: str) -> bool:
    """Return whether a variable may stand for an option, given by its long form."""
    return not flag.startswith(_CONFIRMING)


def variable_of(command: Collection[str], flag: str) -> str:
    """Return the variable of an option.

    Args:
        command: names of the command, such as `("node", "drain")`.
        flag: the option's long form, such as `--deadline`.
    """
    return _variable(*command, flag.removeprefix("--"))


def unknown_variable(verb: str, known: Collection[str], env: Mapping[str, str]) -> str | None:
    """Return a variable that is set, belongs to a verb and to none of its options; None if none is.

    Those that Kubernetes sets for a Service called `zlayer-cli` are passed over.
    """
    prefix = f"{_variable(verb)}_"
    unknown = [name for name in env if name.startswith(prefix) and name not in known]
    if not unknown:
        return None
    from zlayer_native.node.config.environment import is_of_kubernetes  # Loads pydantic.

    return next((name for name in unknown if not is_of_kubernetes(name, env[name])), None)


def _variable(*words: str) -> str:
    return PREFIX + "_".join(words).replace("-", "_").upper()

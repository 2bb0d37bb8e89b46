"""Which of the caller's variables a script gets."""

from __future__ import annotations

import re
from collections.abc import Mapping

from zlayer_native.client.slurm.arguments import Given, quoted

#: Beginnings of the variables that lead to a cluster, or describe the caller's own replica.
_OURS = ("ZLAYER_", "ZLAYERD_", "REPLICA_")
#: An API token, a browser's session or a join token, under whatever name it is kept.
_TOKEN = re.compile(r"zla[ts]_[\w.-]{32}|zlt1[\w+/-]{64}")


def exported(given: Given | None, own: Mapping[str, str]) -> tuple[dict[str, str], list[str]]:
    """Return the variables that `--export` chooses, and notes on those that are held back."""
    words = _words(given.value) if given else ["ALL"]
    modes = {word.upper() for word in words} & {"ALL", "NONE", "NIL"}
    named: dict[str, str] = {}
    for word in (one for one in words if one.upper() not in modes):
        name, has_value, value = word.partition("=")
        if given and not name:
            raise given.error("a variable has no name")
        if given and modes - {"ALL"}:
            raise given.error(f"NONE can't be combined with {quoted(name)}")
        if has_value or name in own:
            named[name] = value if has_value else own[name]
    # Within a job of Slurm, its variables describe that job and not the new one.
    stale = ("SLURM_", "SLURMD_") if "SLURM_JOB_ID" in own else ()
    inherited = {name: one for name, one in own.items() if not name.startswith(_OURS + stale)}
    chosen = (inherited if "ALL" in modes else {}) | named
    held = [name for name, one in chosen.items() if name.startswith(_OURS) or _TOKEN.search(one)]
    why = "the cluster's tokens and settings never reach a job"
    notes = [f"the variable {quoted(name)} is not passed on: {why}" for name in held]
    return {name: one for name, one in chosen.items() if name not in held}, notes


def _words(text: str) -> list[str]:
    """Split at commas outside quotes. As under Slurm, the quotes stay in the value."""
    return re.findall(r"""(?:"[^"]*"|'[^']*'|[^,])+""", text)

"""Which of the caller's variables a script gets."""

import posixpath
import re
from collections.abc import Mapping

from zlayer_native.slurm.arguments import Given, quoted
from zlayer_native.slurm.launcher.environment import FOLDER, USERS_BASH_ENV

#: Prefixes of variables that give access to a cluster, or describe the caller's own replica.
_OURS = ("ZLAYER_", "ZLAYERD_", "REPLICA_")
#: An API token, a browser's session or a join token, under whatever name it is kept.
_TOKEN = re.compile(r"zla[ts]_[\w.-]{32}|zlt1[\w+/-]{64}")
#: Variables that Slurm, MPI launchers and workers set for one job or task.
_OF_ONE_JOB = re.compile(
    r"(SLURMD?|PMIX?|OMPI_COMM_WORLD)_.*|SRUN_DEBUG|HOSTNAME|ENVIRONMENT"
    r"|(CUDA|ROCR)_VISIBLE_DEVICES|GPU_DEVICE_ORDINAL"
)


def export_modes(given: Given | None) -> set[str]:
    """Return which of `ALL`, `NONE` and `NIL` the option `--export` has."""
    words = _words(given.value) if given else ["ALL"]
    return {word.upper() for word in words} & {"ALL", "NONE", "NIL"}


def exported(
    given: Given | None, environment: Mapping[str, str]
) -> tuple[dict[str, str], list[str]]:
    """Return the variables that `--export` chooses, and notes on those that are held back."""
    words = _words(given.value) if given else []
    modes = export_modes(given)
    if environment.get(FOLDER):
        environment = _without_folder(environment, environment[FOLDER])
    named: dict[str, str] = {}
    for word in (item for item in words if item.upper() not in modes):
        name, has_value, value = word.partition("=")
        if given and not name:
            raise given.error("a variable has no name")
        if given and modes - {"ALL"}:
            raise given.error(f"NONE can't be combined with {quoted(name)}")
        if has_value or name in environment:
            named[name] = value if has_value else environment[name]
    chosen = (_inherited(environment) if "ALL" in modes else {}) | named
    withheld = [
        name for name, item in chosen.items() if name.startswith(_OURS) or _TOKEN.search(item)
    ]
    reason = "the cluster's tokens and settings never reach a job"
    notes = [f"the variable {quoted(name)} is not passed on: {reason}" for name in withheld]
    return {name: item for name, item in chosen.items() if name not in withheld}, notes


def _inherited(environment: Mapping[str, str]) -> dict[str, str]:
    is_in_job = "SLURM_JOB_ID" in environment
    return {
        name: value
        for name, value in environment.items()
        if not name.startswith(_OURS) and not (is_in_job and _OF_ONE_JOB.fullmatch(name))
    }


def _without_folder(variables: Mapping[str, str], launcher_folder: str) -> dict[str, str]:
    """Drop paths into the calling job's temporary folder, which is deleted when that job ends."""
    temporary = f"{posixpath.dirname(launcher_folder)}/"
    result = {}
    for name, value in variables.items():
        if kept := [path for path in value.split(":") if not f"{path}/".startswith(temporary)]:
            result[name] = ":".join(kept)
    if USERS_BASH_ENV in result:
        result.setdefault("BASH_ENV", result[USERS_BASH_ENV])
    return result


def _words(text: str) -> list[str]:
    """Split at commas outside quotes. As under Slurm, the quotes stay in the value."""
    return re.findall(r"""(?:"[^"]*"|'[^']*'|[^,])+""", text)

"""The plan: what `sbatch` passes to the launcher. Both are sent together, so it has no version."""

from __future__ import annotations

import json
import os
import zlib
from typing import Any, TypedDict

#: The exit code by which the launcher asks for another start: the job's `requeue_on`.
REQUEUE_CODE = 217


class Refusal(Exception):
    """A request can't be carried out; the message is shown to the user."""


class Plan(TypedDict, total=False):
    """A script and its settings. The fields after `appends` may be left out."""

    script: str
    arguments: list[str]
    #: The caller's variables, and those of Slurm that are known before the start.
    variables: dict[str, str]
    slurm: dict[str, str]
    umask: int
    #: The indices of an array, as arguments of `range`.
    array: list[tuple[int, int, int]] | None
    #: The number of `--signal`, and the seconds from the start until it is sent.
    signal: tuple[int, int] | None
    #: Patterns of file names.
    input: str
    output: str
    error: str
    appends: bool
    #: More of the caller's variables are in the file `variables`.
    inherits: bool
    #: The signal is for the steps, and not for the script.
    signal_steps: bool
    #: In seconds. The worker enforces it.
    time_limit: int | None
    #: False for `--no-requeue`.
    requeue: bool
    #: Begin with the variables of a login; with `keeps_path`, except for `PATH`.
    login: bool
    keeps_path: bool
    #: GPUs are numbers, and Slurm's commands come first on `PATH`.
    as_slurm: bool
    #: Soft resource limits, by names such as `NOFILE`; -1 is unlimited.
    limits: dict[str, int]
    #: The caller's interpreter, for the commands that need a server.
    python: str
    #: For several nodes: a certificate and its key, in PEM.
    key: str
    #: For `srun` outside a job: this runs in place of the script, on the task's own streams.
    command: list[str]


def read_plan(folder: str) -> Plan:
    """Return the plan that is among the job's files."""

    def unpacked(name: str) -> Any:
        with open(os.path.join(folder, name), "rb") as file:
            return json.loads(zlib.decompress(file.read()))

    plan: Plan = unpacked("plan")
    if plan.get("inherits"):
        plan["variables"].update(unpacked("variables"))
    return plan

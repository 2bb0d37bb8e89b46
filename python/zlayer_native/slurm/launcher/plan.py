"""The plan: the script and settings that `sbatch` passes to the launcher.

The plan and the launcher are always sent together, so the format needs no version number.
"""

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
    #: The number of `--signal`, and the seconds from the start until it is due, if it ever is.
    signal: tuple[int, int | None] | None
    #: Patterns of file names.
    input: str
    output: str
    error: str
    appends: bool
    #: Whether the variables inherited from the submitter are in the separate file `variables`, and
    #: must be added to those in this plan.
    inherits: bool
    #: Whether `signal` is sent to the steps that `srun` started, instead of the script.
    signal_steps: bool
    #: In seconds. The worker enforces it.
    time_limit: int | None
    #: False for `--no-requeue`.
    requeue: bool
    #: With `login`, the script starts with a login shell's variables. With `keeps_path` too, it
    #: keeps the worker's `PATH`.
    login: bool
    keeps_path: bool
    #: Whether to behave as Slurm does: `CUDA_VISIBLE_DEVICES` lists GPUs by index, and the job's
    #: Slurm commands come first on `PATH`.
    as_slurm: bool
    #: Soft resource limits, by names such as `NOFILE`; -1 is unlimited.
    limits: dict[str, int]
    #: The caller's interpreter, for the commands that need a server.
    python: str
    #: For several nodes: a certificate and its key, in PEM.
    key: str
    #: For `srun` and `salloc`: this runs in place of the script, on the task's own streams.
    command: list[str]
    #: Whether `command` reads its caller's input. On several nodes, see `entering.py`.
    awaits_caller: bool


def read_plan(folder: str) -> Plan:
    """Return the plan that is among the job's files."""

    def unpacked(name: str) -> Any:
        with open(os.path.join(folder, name), "rb") as file:
            return json.loads(zlib.decompress(file.read()))

    plan: Plan = unpacked("plan")
    if plan.get("inherits"):
        plan["variables"].update(unpacked("variables"))
    return plan

"""The fields of the messages between launchers and Slurm's commands.

Only type checkers import this module, so it adds nothing to the start of a job or of `srun`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal, TypedDict

Kind = Literal[
    # A command's requests, and the launcher's answers.
    "step", "requeue", "signal", "cancel", "accepted", "elsewhere", "refused",
    # Between `srun` and the first node.
    "waiting", "placed", "ping", "pong", "aborted", "lost",
    # Orders that the first node sends to a node. It also passes `signal` on.
    "start", "input", "written", "abandon", "warn", "stop", "kill",
    # A node's reports.
    "join", "stopping", "output", "taken", "exit", "done",
    # From the channel itself.
    "closed",
]  # fmt: skip
#: Who gets a signal: the tasks of the steps, the script, or all processes.
Whom = Literal["steps", "batch", "full"]


class StepProgram(TypedDict):
    """The fields of `processes.Program` that a step's tasks share."""

    command: list[str]
    folder: str
    umask: int
    limits: dict[str, int]


class StepTask(TypedDict):
    """One task to start. `gpus` are indexes into the job's GPUs on its node."""

    rank: int
    env: dict[str, str]
    gpus: list[int]
    has_input: bool


class _Tagged(TypedDict):
    kind: Kind


class Message(_Tagged, total=False):
    """A message of any kind. Named tuples, such as a `Host`, arrive as lists."""

    # The step and the node that a message is for, or from.
    step: int
    node: int
    # `step`: the fields of a `Demand`.
    demand: dict[str, Any]
    # `requeue`, `signal` and `cancel`. `only` is the step that `job` names, if it names one.
    job: str
    only: int | None
    number: int
    whom: Whom
    # `refused`
    why: str
    # `placed`
    hosts: Sequence[Sequence[Any]]
    shares: Sequence[Sequence[Any]]
    slurm: dict[str, str]
    # `lost`
    has_failed: bool
    # `start`. With `is_bare`, `--export` has left variables out.
    program: StepProgram
    is_bare: bool
    env: dict[str, str]
    tasks: list[StepTask]
    # `stop` and `stopping`. There is no reason if the script has ended by itself.
    reason: str | None
    only_steps: bool
    # `join`, with the node's `rank`.
    host: Sequence[Any]
    # `output` and `exit`, with the task's `rank`.
    rank: int
    stream: int
    code: int
    # `input` and `output`, and their acknowledgements `taken` and `written`.
    data: bytes
    wants_more: bool
    size: int

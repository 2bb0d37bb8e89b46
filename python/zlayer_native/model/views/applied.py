"""The result of `apply` for one service or job."""

from dataclasses import dataclass
from typing import Literal

from zlayer_native._public import public

Action = Literal["created", "updated", "rerun", "retried", "unchanged"]


@public
@dataclass(frozen=True)
class Applied:
    """What `apply` did to one service or job, or would do.

    Attributes:
        name: its name.
        kind: `service` or `job`.
        action: `created`, `updated` or `unchanged`; for an unchanged job also `rerun`, if a job
            that it needs has run since, or `retried`, if its last run did not succeed.
        version: the version that has this declaration.
        revision: its revision afterwards.
        run: for a job without a schedule, the run that corresponds to this declaration.
        notes: human-readable remarks, such as what it waits for.
        diff: in a dry run, a unified diff against the cluster.
    """

    name: str
    kind: Literal["service", "job"]
    action: Action
    version: int
    revision: int
    run: int | None
    notes: tuple[str, ...]
    diff: str

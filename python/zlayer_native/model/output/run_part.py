"""A part of a run's output, and the request for it."""

from typing import TypedDict

from zlayer_native.model.generated.jobs import RunSummary
from zlayer_native.model.output.lines import Output


class RunOutput(Output):
    """A part of the output of a run's tasks, sorted by time."""

    #: State of the run before this part was read; null if the job has never run.
    run: RunSummary | None
    #: Revision of the job; pass it as `after_revision`.
    revision: int
    #: Whether more output is available immediately.
    more: bool
    #: Number of batches of 100 lanes in the run.
    batches: int


class Position(TypedDict, total=False):
    """A request for a run's output: where to continue, and how long to wait for more."""

    run: int
    task: int
    since_ms: int
    cursors: str
    batch: int
    after_revision: int
    wait_ms: int
    brief: bool
    #: These three only apply to a stream.
    tail: int
    raw: bool
    hold: bool

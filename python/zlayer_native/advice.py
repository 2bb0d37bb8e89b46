"""Commands that a verdict or an error suggests, as data."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, fields
from typing import Any

from zlayer_native._public import public


@public
@dataclass(frozen=True)
class Advice:
    """A command that may help. It is a suggestion for a person: some of them lose data.

    Attributes:
        verb: what to do, such as `job_retry`. Later releases may add verbs.
        subject: what to do it to, by its name within the project; may be empty.
        argument: a further value, such as the number of a run; may be empty.
        project: the project that it acts in; None if it concerns the cluster.
        needs_admin: whether the command needs a token that is not limited to a project.
        command: the command line. Words in upper case are for the reader to fill in.
    """

    verb: str
    subject: str
    argument: str
    project: str | None
    needs_admin: bool
    command: str

    def __str__(self) -> str:
        return self.command


def advice_of(items: Iterable[Mapping[str, Any]]) -> tuple[Advice, ...]:
    """Convert the `advice` of a JSON document."""
    return tuple(Advice(*(item[field.name] for field in fields(Advice))) for item in items)

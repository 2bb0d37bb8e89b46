"""The report of a failure: one cause, the last output, further reasons, a fix and one command."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from zlayer_native.errors import ApiError
from zlayer_native.model.text import text
from zlayer_native.model.text.reasons import reasons_in
from zlayer_native.model.workload.remedies import Remedy

#: Lines of output that are searched for a known mistake. A server such as gunicorn writes its own
#: traceback after that of the program.
LINES_READ = 60
#: Lines of output that are shown, and characters of each; about half a screen.
_LINES_SHOWN, _LINE_CHARACTERS_MAX = 10, 400


@dataclass
class FailureReport:
    """What a command says about a service or run that has failed, or is not done in time.

    Attributes:
        cause: the first line.
        writer: the replica or task that wrote `output`, such as `web.0`.
        output: its last lines.
        reasons: further reasons and consequences.
        remedy: the likely fix.
        hint: the command to run next, in a sentence.
    """

    cause: str
    writer: str = ""
    output: Sequence[str] = ()
    reasons: Sequence[str] = ()
    remedy: Remedy | None = None
    hint: str = ""

    def print(self) -> None:
        """Print the report on standard error."""
        text.note(self.cause)
        for line in self._details():
            text.note(line)
        if self.hint:
            text.note(f"hint: {self.hint}")

    def as_timeout(self) -> ApiError:
        """Return the report as the error of a wait that has timed out."""
        error = ApiError(self.cause, code="timeout", hint=self.hint)
        for line in self._details():
            error.add_note(line)
        return error

    def _details(self) -> list[str]:
        return [
            *(
                f"  {self.writer} | {text.plain(line[:_LINE_CHARACTERS_MAX])}"
                for line in map(text.without_colours, self.output[-_LINES_SHOWN:])
            ),
            *self.reasons,
            *([f"fix: {self.remedy.text}"] if self.remedy else []),
        ]


def output_key(output: Sequence[str]) -> str:
    """Return what a report shows of `output`, without numbers such as timestamps and PIDs."""
    return re.sub(r"[0-9]+", "0", "\n".join(output[-_LINES_SHOWN:]))


def explain_hint(kind: str, remedy: Remedy) -> str:
    """Suggest the description of the key that a fix is about. `kind` is `service` or `job`."""
    key = remedy.key
    return f"`zlayerd explain {kind}.{key}` describes this key"


def note_reasons(message: str) -> None:
    """Print a server's explanation on standard error, each further reason on an indented line."""
    for index, reason in enumerate(reasons_in(message)):
        text.note(f"  {reason}" if index else reason)

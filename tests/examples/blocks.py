"""Console blocks of pages: commands that a reader types, and what they print.

A comment above a block says that it is not run, or that slow tests alone run it, and why:

    <!-- not run: it needs a machine of its own -->
    <!-- slow: three servers -->
"""

import re
from dataclasses import dataclass

BLOCK = re.compile(
    r"(?:^<!-- (?P<mark>not run|slow): [^>]+ -->\n\n?)?^```console\n(?P<text>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)
#: A command with its further lines, and what it prints.
_COMMAND = re.compile(r"^([$#]) ((?:.*\\\n)*.*\n)((?:(?![$#] ).*\n)*)", re.MULTILINE)
#: Numbers, dates and times, also with a unit; not the number of a name such as `w1`.
_VARIABLE = re.compile(
    r"(?<![a-z\d])\d[\d.:]*(/[A-Z][a-z]{2}/[\d:]+)?( ?(ms|s|m|h|d|[KMG]iB)(\d+[smh])?\b)?"
)
_READS = {"clock", "events", "inspect", "ls", "peers", "ps", "queue", "show", "status"}


@dataclass(frozen=True)
class Command:
    """What a reader types after `$`, or root after `#`, and what the page says that it prints."""

    prompt: str
    text: str
    printed: str

    @property
    def reads(self) -> bool:
        """Whether it changes nothing, so that it can be repeated."""
        return bool(_READS & set(self.text.split())) or self.text.startswith("zlayerd kv get ")

    def prints(self, printed: str) -> bool:
        """Whether these are the page's lines, in any order, but for numbers, times and widths.

        What changes something may tell more on the way, as it takes its time.
        """
        told, wanted = _shape(printed), _shape(self.printed)
        return told == wanted if self.reads else told >= wanted


@dataclass(frozen=True)
class Block:
    """A console block; `mark` is empty, "not run" or "slow"."""

    mark: str
    commands: list[Command]


def commands(block: str) -> list[Command]:
    """Returns the commands of a block's text."""
    return [Command(*found) for found in _COMMAND.findall(block)]


def blocks(page: str) -> list[Block]:
    """Returns the console blocks of a page's text."""
    return [Block(found["mark"] or "", commands(found["text"])) for found in BLOCK.finditer(page)]


def _shape(printed: str) -> set[str]:
    # The kernel resets the connection of a killed process if data was unread, else it closes it.
    printed = printed.replace("reset by peer", "closed by peer")
    printed = re.sub(r"\+[0-9a-f]{8,}(-dirty)?", "", printed)  # The commit after a version.
    # Which of several equal nodes a message names depends on the order in which they enrolled.
    printed = re.sub(r"\bnode w\d\b", "node N", printed)
    # That order also decides how many replicas a node has, so list the replicas of a node once.
    printed = re.sub(r"\b(\w+)\.\d+ on (w\d)(, \1\.\d+ on \2)+", r"\1.0 on \2", printed)
    return {" ".join(_VARIABLE.sub("N", line).split()) for line in printed.splitlines()}

"""Splits a server's explanation into its reasons, so that each can have a line of its own."""

import re

#: Matches the semicolons with which the core joins reasons. It skips semicolons inside a suggested
#: command, and those before a remark on the node that comes closest to fitting.
_SEPARATOR = re.compile(r"; (?!the closest is |for the next, )(?=(?:[^`]*`[^`]*`)*[^`]*$)")
#: How the leader describes the last replica that failed.
REPLICA_FAILURE = re.compile(r"(?P<replica>\S+\.[0-9]+) on (?:node )?(?P<node>[^\s:]+): ")


def reasons_in(message: str | None) -> list[str]:
    """Return the distinct reasons of a message, in order."""
    return [*dict.fromkeys(_SEPARATOR.split(message))] if message else []


def cause_first(message: str | None) -> list[str]:
    """Return a message's reasons, with a replica's failure first, since that causes the others."""
    return sorted(reasons_in(message), key=lambda reason: not REPLICA_FAILURE.match(reason))

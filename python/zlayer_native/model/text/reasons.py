"""Splits a server's explanation into its reasons, so that each can have a line of its own."""

from __future__ import annotations

import re

#: The core joins reasons with semicolons. Those in a suggested command separate nothing, and nor do
#: those that introduce the node which comes closest.
_SEPARATOR = re.compile(r"; (?!the closest is |for the next, )(?=(?:[^`]*`[^`]*`)*[^`]*$)")
#: How the leader describes the last replica that failed.
REPLICA_FAILURE = re.compile(r"(?P<replica>\S+\.[0-9]+) on (?:node )?(?P<node>[^\s:]+): ")


def reasons_in(message: str | None) -> list[str]:
    """Return the distinct reasons of a message, in order."""
    return [*dict.fromkeys(_SEPARATOR.split(message))] if message else []


def cause_first(message: str | None) -> list[str]:
    """Return the reasons of a message; a failed replica is first, as the rest follows from it."""
    return sorted(reasons_in(message), key=lambda reason: not REPLICA_FAILURE.match(reason))

"""Chooses the consistency of a read that a server can answer from its own state."""

from typing import Literal


def consistency_for(fresh: bool) -> Literal["linearizable"] | None:
    """Return the parameter `consistency`; a fresh read sees every acknowledged write."""
    return "linearizable" if fresh else None

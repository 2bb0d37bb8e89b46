"""The cause of a replica's failure. The leader decides by this code, never by a message."""

from collections.abc import Mapping
from typing import Any

from zlayer_native.errors import ZLayerError
lazy from zlayer_native.model.generated.session import ReplicaCause


class Unsupported(ZLayerError):
    """This node lacks something that a version asks for, such as a user; others may have it."""


def cause_of(end: Mapping[str, Any]) -> ReplicaCause:
    """Return why a replica's process ended, given the guard's description of the end."""
    match end["reason"]:
        case "machine" | "fence" | "stopped":
            return "node"
        case "port_taken":
            return {"port_taken": end["port"]}
        case "spawn":
            return "no_program"
        case "code" if end["code"] in (126, 127):  # A shell could not start it.
            return "no_program"
        case _:
            return "version"

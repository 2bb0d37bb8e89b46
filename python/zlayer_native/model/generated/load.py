"""Loads of commits, for benchmarks.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict


class InFlight(TypedDict):
    """A constant number of commits in flight, for a time; on the leader."""

    kind: Literal["in_flight"]
    server_pids: list[int]
    """Processes whose CPU time is read: all servers."""
    in_flight: NotRequired[int]
    """Commits that wait for their answer. Default 64."""
    seconds: NotRequired[float]
    """Length of the measured part. Default 10."""
    threads: NotRequired[int]
    """Threads of the load; 0 (default) takes one for each core, two at most."""
    value_bytes: NotRequired[int]
    """Bytes of each value. Default 100."""
    warm_up_seconds: NotRequired[float]
    """Commits before it. Default 1."""


class Takeover(TypedDict):
    """Commits at a pace, from now until this server leads and the first of them is acknowledged."""

    kind: Literal["takeover"]
    every_ms: NotRequired[float]
    """Time from one to the next, milliseconds. Default 5."""
    timeout_seconds: NotRequired[float]
    """After that the load ends with an error (a takeover) or by itself. Default 3600."""
    value_bytes: NotRequired[int]
    """Bytes of each value. Default 100."""


class Hold(TypedDict):
    """Commits at a pace, for as long as this server leads."""

    kind: Literal["hold"]
    every_ms: NotRequired[float]
    """Time from one to the next, milliseconds. Default 5."""
    timeout_seconds: NotRequired[float]
    """After that the load ends with an error (a takeover) or by itself. Default 3600."""
    value_bytes: NotRequired[int]
    """Bytes of each value. Default 100."""


CommitLoad: TypeAlias = InFlight | Takeover | Hold
"""A load on the control log of a server in this process."""

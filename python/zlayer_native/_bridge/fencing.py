"""When a worker that has lost its lease ends a replica. Twin of `rust/zlayer-py/src/fencing.rs`."""

from __future__ import annotations

from typing import NamedTuple

from zlayer_native._bridge.generated.spec import Spec
from zlayer_native._native import fencing_deadlines


class Fencing(NamedTuple):
    """The deadlines of a replica, in milliseconds."""

    #: Time from the end of the lease to its stop signal.
    after_ms: int
    #: Time from that signal until it is killed.
    grace_ms: int


def fencing_of(spec: Spec) -> Fencing | None:
    """Return the deadlines of a version's replicas; None if they may outlive the lease."""
    policy = spec["disconnect"]
    found = fencing_deadlines(
        policy["stop_on_worker_after_ms"],
        policy["lost_after_ms"],
        spec["update"]["stop_within_ms"],
        spec["singleton"],
    )
    return None if found is None else Fencing(found[0], found[1] - found[0])

"""Values that the core derives from declarations. Wraps `rust/zlayer-py/src/spec.rs`."""

import json
from typing import Any, NamedTuple

from zlayer_native._native import fencing_deadlines, guard_fields
from zlayer_native.model.generated.spec import Spec


class Fencing(NamedTuple):
    """The deadlines of a replica, in milliseconds."""

    #: Time from the expiry of the lease until the replica gets its stop signal.
    after_ms: int
    #: Time from the stop signal until the replica is killed.
    grace_ms: int


def fencing_of(spec: Spec) -> Fencing | None:
    """Return the deadlines of a version's replicas; None if they may outlive the lease."""
    policy = spec["disconnect"]
    deadlines = fencing_deadlines(
        policy["stop_on_worker_after_ms"],
        policy["lost_after_ms"],
        spec["update"]["stop_within_ms"],
        spec["singleton"],
    )
    return None if deadlines is None else Fencing(deadlines[0], deadlines[1] - deadlines[0])


def fields_for_guard(spec: Spec, ports: list[int], run: int | None, version: int) -> dict[str, Any]:
    """Return the part of the guard's specification that follows from the declaration.

    Raises:
        CoreError: this worker, or its guard of this `version`, is too old for it.
    """
    fields: dict[str, Any] = json.loads(guard_fields(json.dumps(spec), ports, run, version))
    return fields

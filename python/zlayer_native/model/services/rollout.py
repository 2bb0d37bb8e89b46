"""Interprets the core's view of a rollout for callers that wait: done, failed, or pending.

`version` is the version that the caller's change produced, if known. A service that rolled back to
that version did what was requested; one that rolled back to another version has failed.
`verb` is the change. After `put`, only the restarts for the new secret count.
"""

from collections.abc import Sequence

from zlayer_native.model.text.reasons import REPLICA_FAILURE, cause_first, reasons_in
from zlayer_native.model.text.steps import step_text
lazy from zlayer_native.model.generated.services import (
    FormerReplica,
    ReasonCount,
    ReplicaView,
    WaitingView,
)
lazy from zlayer_native.model.services.rollout_state import RolloutState

#: States of a replica before its start.
PREPARING = ("fetching", "installing")
#: Seconds between reads of a service that keeps changing, and between retries while no server
#: responds.
_GAP_SECS, _RETRY_SECS = 0.05, 0.25
#: Seconds between two reads of a service while the watch on it reports no change. Polling is needed
#: because a watch does not report everything (a pause, or why a replica has no node), and a server
#: may refuse the watch.
QUIET_SECS = 2.0


def is_done(service: RolloutState, version: int | None = None, verb: str = "") -> bool:
    """Whether the core reports the rollout as done, and it did not end in another version."""
    if verb == "put" and "repairing" in service:
        # A replica that is stopping may still use the old value, which the caller may revoke next.
        is_stopping = any(replica["state"] == "stopping" for replica in service["replicas"])
        return not (service["repairing"] or is_stopping)
    return service["done_in_ms"] == 0 and not (
        failure(service, version) or waiting(service, version)
    )


def waiting(service: RolloutState, version: int | None = None) -> WaitingView | None:
    """Return the service's field `waiting` if `version` waits for what it needs; otherwise None.

    If `version` is None, any version counts.
    """
    record = service.get("waiting") if service["intent"] == "run" else None
    return record if record and version in (None, record["version"]) else None


def pause(service: RolloutState | None) -> tuple[float, float]:
    """Return the minimum and maximum seconds until a wait reads the service again.

    Between the two, it reads as soon as its watch reports a change.

    Args:
        service: what the last read returned; None if no server answered.
    """
    if service is None:
        return _RETRY_SECS, _RETRY_SECS
    left = (service["done_in_ms"] or 0) / 1000
    return _GAP_SECS, max(min(left or QUIET_SECS, QUIET_SECS), _GAP_SECS)


def failure(service: RolloutState, version: int | None = None, verb: str = "") -> str | None:
    """Describe how a rollout failed, with the cause and each further reason on a line; or None."""
    if verb == "put" and "repairing" in service:
        return _repair_failure(service)
    if record := waiting(service, version):
        return f"{service['name']}: {record['text']}" if record["failed"] else None
    if version is not None and service["version"] < version and service["phase"] == "done":
        return f"{service['name']} was changed meanwhile: it stays at version {service['version']}"
    phase = service["phase"]
    if service["intent"] != "run" or phase in ("rolling", "rolling_back"):
        return None
    if phase == "done" or (phase == "rolled_back" and service["version"] == version):
        return _repair_failure(service)
    name, earlier = service["name"], service["rollback_to"]
    if phase == "rolled_back":
        outcome = f"{name} was rolled back to the previous version"
    elif earlier is None:
        outcome = f"{name} is held, and has no earlier version to roll back to"
    else:
        outcome = f"{name} is held: apply a fix, resume it, or roll it back to version {earlier}"
    if not (reasons := cause_first(service["message"])):
        return outcome
    return "\n".join([f"{name} failed: {reasons[0]}", outcome, *_further_reasons(service, reasons)])


def _repair_failure(service: RolloutState) -> str | None:
    if not (reasons := cause_first(service.get("repair_failure"))):
        return None
    cause, *others = reasons
    outcome = "the cluster keeps trying"
    failed = f"{service['name']} does not start with a new address or secret: {cause}"
    return "\n".join([failed, *others, outcome])


def rebalance_failure(service: RolloutState) -> str | None:
    """Describe the moves of a finished rebalance that ended on their old nodes; or None."""
    returned = service.get("rebalance_failure")
    return returned and f"{service['name']}: {returned}"


def overruled(service: RolloutState, version: int, verb: str) -> str | None:
    """Describe why a change can't complete although no rollout failed; None if it can."""
    name, intent = service["name"], service["intent"]
    if intent == "stop" and verb != "stop":
        return f"{name} is stopped: `zlayerd service start {name}` runs it"
    if intent == "run" and verb == "stop":
        return f"{name} was started again meanwhile"
    is_replaced = service["version"] != version and service["phase"] in ("rolling", "done")
    if waiting(service, version) or _has_only_address_restarts(service, version):
        return None
    if is_replaced and verb in ("apply", "rollback"):
        return f"{name} was changed meanwhile: version {service['version']} replaces {version}"
    return None


def _has_only_address_restarts(service: RolloutState, version: int) -> bool:
    """Whether newer versions exist, and all of them are only restarts of `version`.

    Below feature level 10, the cluster creates such a version when the address of a needed service
    changes.
    """
    later = [record for record in service.get("versions", ()) if record["version"] > version]
    messages = [record.get("note", {}).get("message", "") for record in later]
    return bool(later) and all(message.startswith("the address of ") for message in messages)


def awaited(service: RolloutState) -> str:
    """Describe what a rollout is waiting for, with the cause and each further reason on a line."""
    if service["intent"] != "run":
        return f"{service['running']} replicas still run"
    if service["paused"] and not service.get("repairing"):
        return "its update is paused"
    reasons = cause_first(service["message"])
    if not reasons:
        stopping = (item["name"] for item in service["replicas"] if item["state"] == "stopping")
        ready = f"{service.get('serving', service['ready'])} of {service['wanted']} are ready"
        reasons = [next((f"{name} is still stopping" for name in stopping), ready)]
    if REPLICA_FAILURE.match(reasons[0]):
        return "\n".join([reasons[0], *_further_reasons(service, reasons)])
    replica_states = [cause(replica, replica["detail"]) for replica in unhealthy_replicas(service)]
    replica_states += preparations(service)
    if replica_states:
        reasons = [*reasons_in(replica_states[0]), *reasons]
    return "\n".join([reasons[0], *_further_reasons(service, reasons)])


def _further_reasons(service: RolloutState, reasons: Sequence[str]) -> list[str]:
    """Return all reasons but the first, with `waiting for` put before those that are waits.

    For a wait, the core gives only the thing that is waited for.
    """
    return [f"waiting for {item}" if item in service["waits"] else item for item in reasons[1:]]


def reason_text(reason: ReasonCount) -> str:
    """Format a placement reason with its node, such as `cpu: wants 4, has 2 (node w1)`."""
    return f"{reason['text']} (node {reason.get('node_name') or reason['node_id']})"


def unhealthy_replicas(service: RolloutState) -> list[ReplicaView]:
    """Return the replicas of the wanted version that are not healthy for a known cause."""
    return [
        replica
        for replica in service["replicas"]
        if replica["version"] == service["version"]
        and replica["state"] not in ("healthy", "stopping", *PREPARING)
        and replica["detail"]
    ]


def preparations(service: RolloutState) -> list[str]:
    """Describe what workers prepare for the target version, such as `web.0 on w1: fetching`."""
    lines = []
    next_version_prefix = f"version {service['version']}: "
    for replica in service["replicas"]:
        if replica["state"] in PREPARING:
            detail = step_text(replica["state"], replica["detail"])
            lines.append(cause(replica, detail))
        elif replica["state"] == "healthy" and replica["detail"].startswith(next_version_prefix):
            lines.append(cause(replica, replica["detail"]))
    return lines


def cause(replica: ReplicaView | FormerReplica, detail: str) -> str:
    """Describe a replica's problem, such as `web.0 on w1: exit code 1`."""
    return f"{replica['name']} on {replica['node_name'] or replica['node_id']}: {detail}"


def remarks(service: RolloutState) -> list[str]:
    """Return the nodes' remarks on healthy replicas, such as a limit that is not enforced."""
    by_detail: dict[str, list[ReplicaView]] = {}
    for replica in service["replicas"]:
        if replica["state"] == "healthy" and replica["detail"]:
            by_detail.setdefault(replica["detail"], []).append(replica)
    lines = []
    for detail, (first, *others) in by_detail.items():
        more = f" and {len(others)} more" if others else ""
        lines.append(f"{first['name']} on {first['node_name']}{more}: {detail}")
    return lines

"""Computes when a rollout is done, for leaders before 0.2.0, which do not report it."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from zlayer_native.model.services.rollout_state import RolloutState

#: Milliseconds for which a replica has to be healthy: at its first run, and after a restart.
_FIRST_RUN_MS, _RESTARTED_MS = 2000, 10_000


def done_in_ms(service: RolloutState) -> int | None:
    """Compute the field `done_in_ms` as the releases before 0.2.0 did."""
    if service["intent"] != "run":
        return 0 if service["intent"] == "stop" and not service["running"] else None
    replicas = service["replicas"]
    is_changing = service.get("moving") or any(
        replica["state"] == "stopping" for replica in replicas
    )
    is_short = service["ready"] < service["wanted"] or service["pending"]
    if service["phase"] not in ("done", "rolled_back") or is_changing or is_short:
        return None
    left = [
        (_RESTARTED_MS if replica["restarts"] else _FIRST_RUN_MS)
        - int(replica["since_ms_ago"] or 0)
        for replica in replicas
        if replica["state"] == "healthy" and service["waits"]
    ]
    return max([0, *left])

"""Reads the verdict in a response. Only the core decides verdicts; see docs/reference/health.md."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from zlayer_native.model.generated.services import Verdict


def unknown(reason: str) -> Verdict:
    """Return the verdict for something that no leader has assessed."""
    return {"health": "unknown", "reason": reason, "alarm": True}


def verdict_of(document: Mapping[str, Any]) -> Verdict:
    """Return the verdict on a service, job, run, node or server."""
    verdict: Verdict | None = document.get("verdict")
    return verdict or unknown("no verdict from a release before 0.2.0")


def verdict_text(verdict: Mapping[str, Any]) -> str:
    """Format a verdict, such as `down: 0 of 1 ready`."""
    return ": ".join(filter(None, (verdict["health"], verdict["reason"])))


def ready_of(service: Mapping[str, Any]) -> int:
    """Return the number of a service's replicas that serve, as its verdict counts them."""
    # Releases before 0.3.0 send only `ready`.
    return int(service.get("serving", service["ready"]))

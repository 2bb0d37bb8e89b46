"""Reads the verdict in a response. Only the core decides verdicts; see docs/reference/health.md."""

from typing import NotRequired, ReadOnly, TypedDict

lazy from zlayer_native.model.generated.services import ServiceSummary, Verdict


class Assessed(TypedDict):
    """A service, job, run, node or server in a response."""

    verdict: ReadOnly[NotRequired["Verdict"]]


def unknown(reason: str) -> Verdict:
    """Return the verdict for something that no leader has assessed."""
    return {"health": "unknown", "reason": reason, "alarm": True}


def verdict_of(document: Assessed) -> Verdict:
    """Return the verdict on a service, job, run, node or server."""
    return document.get("verdict") or unknown("no verdict")


def verdict_text(verdict: Verdict) -> str:
    """Format a verdict, such as `down: 0 of 1 ready`."""
    return ": ".join(filter(None, (verdict["health"], verdict["reason"])))


def ready_of(service: ServiceSummary) -> int:
    """Return the number of a service's replicas that serve, as its verdict counts them."""
    return service.get("serving", service["ready"])

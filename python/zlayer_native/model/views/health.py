"""Verdicts as a cluster returns them: plain and frozen."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, cast

from zlayer_native._public import public
from zlayer_native.advice import Advice, advice_of
from zlayer_native.model.views.verdicts import Assessed, verdict_of, verdict_text
lazy from zlayer_native.model.generated import services


@public
@dataclass(frozen=True)
class Verdict:
    """The health of a service, job, run, node, server or cluster, with its reason.

    Attributes:
        health: `ok`, `updating`, `stopped`, `degraded`, `failed`, `down` or `unknown`.
        reason: a human-readable explanation; may be empty if the health is `ok`.
        alarm: whether it counts against the cluster's health.
        advice: the commands that the reason suggests.
    """

    health: str
    reason: str
    alarm: bool
    advice: tuple[Advice, ...] = ()

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> Verdict:
        """Create an instance from the verdict in one of the core's views."""
        verdict = verdict_of(cast("Assessed", view))
        advice = advice_of(verdict.get("advice", ()))
        return cls(verdict["health"], verdict["reason"], verdict["alarm"], advice)

    def __str__(self) -> str:
        return verdict_text(cast("services.Verdict", vars(self)))


#: The verdict of an object that did not come from the leader.
NOT_JUDGED = Verdict("unknown", "the leader was not asked", alarm=True)


@public
@dataclass(frozen=True)
class Finding:
    """The verdict on one part of a cluster.

    Attributes:
        kind: `server`, `node`, `service` or `job`.
        id: id of the server or node; None for a service or job.
        name: its name.
        verdict: its health.
    """

    kind: str
    id: int | None
    name: str
    verdict: Verdict

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> Finding:
        """Create an instance from the core's finding."""
        return cls(view["kind"], view["id"], view["name"], Verdict.of(view))


@public
@dataclass(frozen=True)
class ClusterHealth:
    """The health of a cluster, and what needs attention.

    Attributes:
        verdict: `ok`, `degraded`, `down` without a leader, or `unknown`.
        findings: the parts that are neither `ok` nor `stopped`: up to five of each kind, alarms
            first.
        servers: every server; empty unless the leader has answered.
        can_lose: number of further voters that may fail without the loss of the quorum; None if
            it is unknown, or there is no vote.
    """

    verdict: Verdict
    findings: tuple[Finding, ...]
    servers: tuple[Finding, ...]
    can_lose: int | None

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> ClusterHealth:
        """Create an instance from the core's response."""
        findings, servers = (tuple(map(Finding.of, view[key])) for key in ("findings", "servers"))
        return cls(Verdict.of(view), findings, servers, view["can_lose"])

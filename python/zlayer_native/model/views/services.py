"""Services and their replicas as a cluster returns them: plain and frozen."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from zlayer_native._public import public
from zlayer_native.model.services import Service, declaration_of, parse_service
from zlayer_native.model.views.health import NOT_JUDGED, Verdict
from zlayer_native.model.views.replica import EndedReplica, Replica, known_fields


@public
@dataclass(frozen=True)
class PlacementReason:
    """Why no further replica of a service can be placed on some nodes.

    Attributes:
        reason: one of a fixed set of codes, such as `memory`.
        text: the reason with figures, for the node `node_id`.
        node_id: the node that comes closest to fitting.
        nodes: number of nodes.
        node_name: name of the node `node_id`.
    """

    reason: str
    text: str
    node_id: int
    nodes: int
    node_name: str = ""


@public
@dataclass(frozen=True)
class ServiceChange:
    """What a change of a service did, or would do in a dry run.

    Attributes:
        name: name of the service.
        version: target version.
        revision: revision of the service; what `if_revision` compares with.
        wanted: desired number of replicas.
        is_new: whether the change created the service.
        start: replicas that are started immediately; a rollout starts more later.
        stop: replicas that are stopped immediately.
        move: replicas that are replaced by others on other nodes, as `rebalance` does.
        pending: replicas that can't be placed.
        reasons: why they can't be placed; empty if all are placed.
        notes: human-readable remarks, such as where the rollout deviates from the declaration.
        partial: ids of the nodes that do not have the change yet; only in static mode, where they
            get it from the others as soon as they are reached.
        up_to_date: in a dry run, whether the declaration is already in force.
    """

    name: str
    version: int
    revision: int
    wanted: int
    is_new: bool
    start: int
    stop: int
    move: int
    pending: int
    reasons: tuple[PlacementReason, ...]
    notes: tuple[str, ...]
    partial: tuple[int, ...]
    up_to_date: bool = False

    @classmethod
    def of(cls, answer: Mapping[str, Any]) -> ServiceChange:
        """Create an instance from the core's response to a change."""
        given = {
            **answer,
            "reasons": reasons_of(answer["reasons"]),
            "notes": tuple(answer["notes"]),
            "partial": tuple(answer.get("partial", ())),
            "up_to_date": answer.get("up_to_date", False),
        }
        return cls(**known_fields(cls, given))


@public
@dataclass(frozen=True)
class ServiceVersion:
    """A stored version of a service, available for rollback.

    Attributes:
        version: its number.
        at_ms: when it was declared, in Unix milliseconds of the leader's clock.
        by: who declared it: the name of an API token, or `host:pid` of a program.
        message: why it was made; may be empty.
        commit: the git commit of its file, with `-dirty` if the work tree differed; may be empty.
        proven: whether it has been rolled out in full, and not undone; None if the leader's release
            does not say.
    """

    version: int
    at_ms: int
    by: str
    message: str = ""
    commit: str = ""
    proven: bool | None = None


@public
@dataclass(frozen=True)
class ServiceSummary:
    """A summary of a service.

    Attributes:
        name: name of the service.
        kind: `service`, or `per_node` for one replica on each eligible node.
        intent: `run`, `stop` or `remove`.
        wanted: desired number of replicas.
        ready: slots with a replica that was healthy at its last report; see `serving`.
        running: replicas that have not ended.
        pending: replicas that can't be placed.
        version: target version.
        phase: `rolling`, `done`, `rolling_back`, `rolled_back` or `held`.
        paused: whether the update was paused.
        rollback_to: version that `rollback` returns to; None if there is none.
        revision: revision of the service; what `if_revision` compares with.
        message: the first thing that the service is waiting for, and the latest failure of a failed
            rollout; None if there is neither.
        serving: replicas that the verdict counts as ready: unlike `ready`, none that keeps
            restarting or whose worker is out of contact.
        moving: replicas that a rebalance has yet to replace.
        repairing: slots that have yet to be proven with a new address or secret.
        repair_failure: why a replica does not start with a new address or secret; or None.
        verdict: its health.
        abandoned_version: version that the last update rolled back from; None if there is none.
        done_in_ms: 0 once the rollout is done, or the time until then if it waits only for time;
            otherwise None.
        waiting: a version that waits for its needs, as `version`, `failed`, `text` and perhaps
            `awaited`; or None.
    """

    name: str
    kind: str
    intent: str
    wanted: int
    ready: int
    running: int
    pending: int
    version: int
    phase: str
    paused: bool
    rollback_to: int | None
    revision: int
    message: str | None
    serving: int = field(default=0, compare=False, kw_only=True)
    moving: int = field(default=0, kw_only=True)
    repairing: int = field(default=0, kw_only=True)
    repair_failure: str | None = field(default=None, kw_only=True)
    verdict: Verdict = field(default=NOT_JUDGED, compare=False, kw_only=True)
    abandoned_version: int | None = field(default=None, kw_only=True)
    done_in_ms: int | None = field(default=None, compare=False, kw_only=True)
    waiting: Mapping[str, Any] | None = field(default=None, compare=False, kw_only=True)

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> ServiceSummary:
        """Create an instance from the core's summary of a service."""
        return ServiceSummary(**_summary_fields(view))


@public
@dataclass(frozen=True)
class ServiceView(ServiceSummary):
    """The full details of a service.

    Attributes:
        declared: its declaration, including defaults; can be passed to `apply`.
        versions: versions that are kept, the oldest first.
        replicas: its replicas, in order of slot.
        waits: everything that the service is waiting for, each with its deadline.
        changes_waiting: number of changes that are queued behind another change.
        reasons: why replicas can't be placed; empty if all are placed.
        ended: the replica of each slot that ended last, the newest at the end; at most 100.
    """

    declared: Service = field(hash=False)
    versions: tuple[ServiceVersion, ...]
    replicas: tuple[Replica, ...]
    waits: tuple[str, ...]
    changes_waiting: int
    reasons: tuple[PlacementReason, ...]
    ended: tuple[EndedReplica, ...] = field(default=(), compare=False, kw_only=True)

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> ServiceView:
        """Create an instance from the core's view of a service."""
        if "run" in (spec := view["spec"]):  # Straight from a core, and not in the file's form.
            spec = declaration_of(view["name"], view["wanted"], spec)
        return cls(
            **_summary_fields(view),
            declared=parse_service(spec),
            versions=tuple(map(_version_from_view, view["versions"])),
            replicas=tuple(map(Replica.of, view["replicas"])),
            ended=tuple(map(EndedReplica.of, view.get("former", ()))),
            waits=tuple(view["waits"]),
            changes_waiting=view["changes_waiting"],
            reasons=reasons_of(view["reasons"]),
        )


def _version_from_view(view: Mapping[str, Any]) -> ServiceVersion:
    note = view.get("note") or {}
    message_and_commit = note.get("message", ""), note.get("commit", "")
    return ServiceVersion(
        view["version"], view["at_ms"], view["by"], *message_and_commit, view.get("proven")
    )


def _summary_fields(view: Mapping[str, Any]) -> dict[str, Any]:
    # The core leaves these out where they do not apply.
    defaults = {"moving": 0, "abandoned_version": None, "done_in_ms": None}
    defaults |= {"serving": view["ready"], "waiting": None, "repairing": 0, "repair_failure": None}
    return known_fields(ServiceSummary, {**defaults, **view, "verdict": Verdict.of(view)})


def reasons_of(counts: list[Any]) -> tuple[PlacementReason, ...]:
    """Convert the core's counts of placement reasons."""
    return tuple(PlacementReason(**known_fields(PlacementReason, reason)) for reason in counts)

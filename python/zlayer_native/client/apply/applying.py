"""Applies services and jobs. All are checked before any is changed.

The client only sends them in dependency order. The cluster waits for each one's `needs`.
"""

from collections.abc import AsyncGenerator, Sequence
from typing import NamedTuple, cast

from zlayer_native.client.apply import checks, only_option
from zlayer_native.client.apply.apply_backend import ApplyBackend
from zlayer_native.client.apply.diff import diff_lines
from zlayer_native.client.apply.image_volumes import check_image_takeovers
from zlayer_native.client.apply.parts import ApplyOptions, Part
from zlayer_native.client.apply.shipping import Shipper, local_folder
from zlayer_native.client.apply.volume_changes import accept_volumes, warn_of_dropped_shared
from zlayer_native.client.apply.warnings import add_warnings
from zlayer_native.client.following.read_backend import Changed, find
from zlayer_native.errors import ZLayerError
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.views.applied import Action, Applied
lazy from zlayer_native.client.generated.documents import JobShown, ServiceShown

#: The most services and jobs that one message lists.
_NAMED_MAX = 10


class Outcome(NamedTuple):
    """The result of applying one part, or of its dry run."""

    part: Part
    applied: Applied
    #: The cluster's response, with the part's warnings added to its notes.
    answer: Changed
    #: The parts that have not been applied yet.
    left: Sequence[Part]


async def apply_all(
    backend: ApplyBackend, given: Sequence[Part], how: ApplyOptions
) -> AsyncGenerator[Outcome]:
    """Check the services and jobs, upload their files, and yield each one once it is applied.

    The next part is not sent until the caller asks for it, so the caller may wait in between.

    Raises:
        ConfigError: with a line for each problem; nothing was changed.
    """
    parts = await prepare_parts(backend, given, how)
    if how.dry_run:
        await warn_of_dropped_shared(backend, parts)
    await upload(backend, parts, how)
    started: set[str] = set()
    for at, part in enumerate(parts):
        follows, left = not started.isdisjoint(part.workload.needs), parts[at + 1 :]
        try:
            if at and not how.converges:  # An unused upload may expire while the caller waits.
                await _store_files(backend, [part], how)
            action, answer = await _apply_part(backend, part, how, follows=follows)
            applied = await describe_outcome(backend, part, how, action, answer)
        except ZLayerError as error:
            if parts[1:]:
                error.add_note(f"stopped at {part.name}{f'; {not_applied(left)}' * bool(left)}")
            raise
        if applied.run is not None and action != "unchanged":
            started.add(part.name)
        yield Outcome(part, applied, answer, left)


async def apply_one(backend: ApplyBackend, part: Part, how: ApplyOptions) -> Changed:
    """Apply a single part, and return the cluster's response. Errors are raised unchanged.

    The change is atomic, so it needs no check beforehand.
    """
    part.only = how.only
    own = part.workload
    if local_folder(part) or (part.kind == "services" and own.image):
        part.current = await find(backend, part.kind, part.name)
    await Shipper(backend).prepare(part)
    accept_volumes([part], how.accept_volumes)
    await check_image_takeovers(backend, [part], how.accept_volumes)
    if part.if_changed is not None:
        await checks.dry_run(backend, part, how, {})
    await add_warnings(backend, [part])
    await upload(backend, [part], how)
    answer = await _send(backend, part, how)
    answer["notes"] = [*_packing_warnings(part), *answer["notes"], *part.warnings]
    return answer


def not_applied(left: Sequence[Part]) -> str:
    """Return a message that names the parts that were skipped after a failure."""
    more = f" and {len(left) - _NAMED_MAX} more" * (len(left) > _NAMED_MAX)
    return f"not applied: {', '.join(part.name for part in left[:_NAMED_MAX])}{more}"


async def prepare_parts(
    backend: ApplyBackend, given: Sequence[Part], how: ApplyOptions
) -> list[Part]:
    """Return the parts in dependency order, packed, and with the results of their dry runs."""
    checks.check_routes(given)
    by_name = {part.name: part for part in given}
    # A dry run of `service apply` or `job apply` may name needs that have not been applied yet.
    allows_missing = how.dry_run and not how.converges
    parts = await checks.in_order_of_needs(backend, by_name, allows_missing=allows_missing)
    shipper = Shipper(backend)
    for part in parts:
        part.current = await find(backend, part.kind, part.name)
    if how.only is not None:
        parts = only_option.limit_to_tasks(parts, how.only)
    for part in parts:
        await shipper.prepare(part)
    accept_volumes(parts, how.accept_volumes)
    await check_image_takeovers(backend, parts, how.accept_volumes)
    await checks.plan_all(backend, parts, how)
    await checks.check_shared_volumes(backend, parts)
    await add_warnings(backend, parts)
    return parts


async def upload(backend: ApplyBackend, parts: Sequence[Part], how: ApplyOptions) -> None:
    """Send the local files of checked parts, unless this is a dry run."""
    for part in parts:
        if part.shipment.artifact is not None:
            how.on_packed(part.name, part.shipment.artifact)
    await _store_files(backend, parts, how)


async def _store_files(backend: ApplyBackend, parts: Sequence[Part], how: ApplyOptions) -> None:
    """Upload the files, even for unchanged parts: a restored cluster may lack them."""
    stored: set[str] = set()
    for part in () if how.dry_run else parts:
        for packed in filter(None, (part.shipment.inputs, part.shipment.artifact)):
            if packed.sha256 not in stored:
                stored.add(packed.sha256)
                await (how.store(part.name, packed) if how.store else backend.store(packed))


async def _send(backend: ApplyBackend, part: Part, how: ApplyOptions) -> Changed:
    return await backend.apply(
        part.workload,
        how.dry_run,
        how.if_revision,
        part.note,
        force=how.force,
        only=part.only,
        submission=how.submission,
    )


async def _apply_part(
    backend: ApplyBackend, part: Part, how: ApplyOptions, *, follows: bool
) -> tuple[Action, Changed]:
    """Apply a part. `follows` is true if a job that it needs got a new run, or would get one."""
    answer = part.planned.copy()
    if not (how.dry_run or (how.converges and answer.get("up_to_date") and not follows)):
        answer = await _send(backend, part, how)
    action = _action(part, answer, retries=how.converges)
    if action == "retried" and not how.dry_run:
        answer = await backend.change("jobs", part.name, "retry", run=answer["run"])
    elif (
        action == "unchanged" and how.dry_run and follows and (run := answer.get("run")) is not None
    ):
        # In a dry run, the servers can't know that the job it needs would have run.
        action = "rerun"
        answer["run"] = run + 1
        answer.pop("up_to_date", None)
    answer["notes"] = [*answer["notes"], *part.warnings]
    return action, answer


def _action(part: Part, answer: Changed, *, retries: bool) -> Action:
    if (current := part.current) is None:
        return "created"
    if answer["version"] != current["version"]:
        return "updated"
    if isinstance(part.workload, Service):
        service = cast("ServiceShown", current)
        is_scaled = part.workload.replicas not in (None, service["wanted"])
        is_dropped = "waiting" in service and service["waiting"]["version"] != answer["version"]
        return "updated" if is_scaled or is_dropped or service["intent"] != "run" else "unchanged"
    if answer["run"] is None or (last := cast("JobShown", current)["run"]) is None:
        return "unchanged"
    if answer["run"] != last["run"]:
        return "rerun"
    has_failed = last["ended_ms"] and last["succeeded"] < last["count"]
    return "retried" if retries and has_failed else "unchanged"


async def describe_outcome(
    backend: ApplyBackend, part: Part, how: ApplyOptions, action: Action, answer: Changed
) -> Applied:
    """Describe what was done to a part, according to the cluster's response."""
    notes, diff = [*_packing_warnings(part), *answer["notes"]], ""
    # Drop the notes about its needs: its dry run did not include the changes to those.
    if how.dry_run:
        notes = [note for note in notes if not _is_about_needs(note, part.workload.needs)]
    notes += [
        f"node {node_id} gets the change when it is back" for node_id in answer.get("partial", ())
    ]
    if action == "unchanged" and (service := part.current_service) and service["phase"] == "held":
        notes += [verdict["reason"]] if (verdict := service.get("verdict")) else ()
    if how.dry_run and how.converges and action in ("created", "updated"):
        diff = "".join(f"{line}\n" for line in await diff_lines(backend, part, with_defaults=False))
    return Applied(
        name=part.name,
        kind="job" if part.kind == "jobs" else "service",
        action=action,
        version=answer["version"],
        revision=answer["revision"],
        run=answer.get("run"),
        notes=tuple(notes),
        diff=diff,
    )


def _packing_warnings(part: Part) -> Sequence[str]:
    return part.shipment.artifact.warnings if part.shipment.artifact else ()


def _is_about_needs(note: str, needs: tuple[str, ...]) -> bool:
    is_state = note.startswith(
        ("version ", "waiting for ", "run ", "there is no ", "the update of ")
    )
    return is_state and not {*needs}.isdisjoint(note.replace(",", "").split())

"""Applies services and jobs together. All are checked before any is changed.

They are only sent in the order of their needs. The cluster does the waiting.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import AsyncGenerator
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from zlayer_native._public import public
from zlayer_native.client.following.backend import Document, Kind, code_of
from zlayer_native.client.library.backend import ClusterBackend
from zlayer_native.client.library.workloads import admitting
from zlayer_native.errors import ZLayerError
from zlayer_native.model.applications.diff import difference
from zlayer_native.model.applications.order import Cycle, in_order
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.documents.file_vars import suggestions
from zlayer_native.model.documents.local_files import resolve, resolve_inputs
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_declaration_of, job_to_spec
from zlayer_native.model.packing.repository import commit_of
from zlayer_native.model.reporting.problems import PROBLEMS_MAX, ConfigProblem
from zlayer_native.model.services import Service, normalized
from zlayer_native.model.services.reading import Declared, checked, declared_twice
from zlayer_native.model.workload.variables import address_warning, addresses_used

if TYPE_CHECKING:
    from zlayer_native.model.generated.spec import VersionNote
    from zlayer_native.model.packing.packing import Packed

Action = Literal["created", "updated", "rerun", "retried", "unchanged"]

#: Keys that the servers complete, from the project or a registry. Only they know if one differs.
_COMPLETED = ("user", "select", "priority", "image")


@public
@dataclass(frozen=True)
class Applied:
    """What `apply` did to one service or job, or would do.

    Attributes:
        name: its name.
        kind: `service` or `job`.
        action: `created`, `updated` or `unchanged`; for an unchanged job also `rerun`, if a job
            that it needs has run since, or `retried`, if its last run did not succeed.
        version: the version that has this declaration.
        revision: its revision afterwards.
        run: of a job without a schedule, the run that stands for this declaration.
        notes: remarks for people, such as what it waits for.
        diff: in a dry run, a unified diff against the cluster.
    """

    name: str
    kind: Literal["service", "job"]
    action: Action
    version: int
    revision: int
    run: int | None
    notes: tuple[str, ...]
    diff: str


@dataclass
class _Part:
    """A service or job on its way into the cluster."""

    declared: Declared[Any]
    note: VersionNote
    uploads: list[Packed] = field(default_factory=list)
    #: The answer to its dry run.
    planned: Document = field(default_factory=dict)
    #: What the cluster has under its name; None if nothing.
    current: Document | None = None
    warnings: list[str] = field(default_factory=list)

    def problem(self, key: str, text: str) -> ConfigProblem:
        if key == "message":
            return ConfigProblem((key,), text)
        path, places = tuple(key.split(".")), self.declared.places
        origin = places.get(path) or places.get(path[:1]) or self.declared.origin
        return ConfigProblem(path, text, origin=origin)


async def apply_all(
    backend: ClusterBackend, sources: Sources, message: str, *, dry_run: bool
) -> AsyncGenerator[Applied]:
    """Check everything, upload the files, and then yield each service and job once it is applied.

    Raises:
        ConfigError: with a line for each problem; nothing was changed.
    """
    parts = await asyncio.to_thread(_read, sources, message)
    parts = {name: parts[name] for name in await _order(backend, sources, parts) if name in parts}
    if problems := [bad for one in parts.values() if (bad := await _plan(backend, sources, one))]:
        raise sources.error(problems)
    for part in parts.values():
        await _check_addresses(backend, parts, part)
    new = [one for one in parts.values() if not (dry_run or one.planned.get("up_to_date"))]
    for packed in {one.sha256: one for part in new for one in part.uploads}.values():
        await backend.store(packed)
    running: set[str] = set()
    for at, (name, part) in enumerate(parts.items()):
        try:
            follows = not running.isdisjoint(part.declared.service.needs)
            done = await _carry_out(backend, part, follows=follows, dry_run=dry_run)
        except ZLayerError as error:
            left = ", ".join([*parts][at + 1 :])
            error.add_note(f"stopped at {name}{f'; not applied: {left}' * bool(left)}")
            raise
        if done.run is not None and done.action != "unchanged":
            running.add(name)
        yield done


def _read(sources: Sources, message: str) -> dict[str, _Part]:
    parts: dict[str, _Part] = {}
    problems, commit = [*sources.problems], functools.cache(commit_of)
    for document in sources.documents:
        if len(problems) > PROBLEMS_MAX:
            break
        model: Any = Job if document.data.get("kind") == "job" else Service
        for one in checked(document, model):
            if isinstance(one, ConfigProblem):
                problems.append(one)
            elif first := parts.get(one.service.name):
                problems.append(declared_twice(one, first.declared.origin))
            else:
                at = commit(Path(document.path).parent)
                parts[one.service.name] = _Part(one, {"message": message, "commit": at})
    if problems := [*problems, *_routed_twice(parts)]:
        raise sources.error(problems)
    return parts


def _routed_twice(parts: dict[str, _Part]) -> list[ConfigProblem]:
    """Compare the routes of the parts: a dry run sees only those that the cluster has."""
    owners: dict[str, str] = {}
    return [
        part.problem("route.host", f"{host}{route.path} is also the route of {first}: change one")
        for name, part in parts.items()
        if (route := getattr(part.declared.service, "route", None))
        for host in route.host
        if (first := owners.setdefault(host + route.path, name)) != name
    ]


async def _order(backend: ClusterBackend, sources: Sources, parts: dict[str, _Part]) -> list[str]:
    """Sort the parts, together with all that they need in the cluster."""
    needs = {name: part.declared.service.needs for name, part in parts.items()}
    named = {name for names in needs.values() for name in names} - needs.keys()
    wanted, missing = named.copy(), set[str]()
    while wanted and len(missing) <= PROBLEMS_MAX:  # A report lists no more.
        name = wanted.pop()
        found = await _find(backend, "services", name) or await _find(backend, "jobs", name)
        if found is None or found.get("removing") or found.get("intent") == "remove":
            missing |= {name} & named
        needs[name] = found["spec"].get("needs", ()) if found else ()
        wanted.update(other for other in needs[name] if other not in needs)
    told = "there is no service or job {} in these files or in the cluster{}"
    in_files = (name for one in parts.values() for name in one.declared.service.needs)
    suggested = suggestions((name for name in in_files if name in missing), parts)
    if problems := [
        part.problem("needs", told.format(name, suggested[name]))
        for part in parts.values()
        for name in missing.intersection(part.declared.service.needs)
    ]:
        raise sources.error(problems)
    try:
        return in_order(needs)
    except Cycle as cycle:
        part = next(parts[name] for name in (*cycle.names, *parts) if name in parts)
        raise sources.error([part.problem("needs", str(cycle))]) from None


async def _find(backend: ClusterBackend, kind: Kind, name: str) -> Document | None:
    try:
        return await backend.show(kind, name, **({"max_lanes": 0} if kind == "jobs" else {}))
    except ZLayerError as error:
        if code_of(error) not in ("service_not_found", "job_not_found"):
            raise
        return None


async def _plan(backend: ClusterBackend, sources: Sources, part: _Part) -> ConfigProblem | None:
    """Pack the files of a part, and have the cluster check it."""
    own, inputs = await asyncio.to_thread(resolve_inputs, part.declared.service)
    own, artifact = await asyncio.to_thread(resolve, own, admitting(backend), sources.pack)
    part.declared, part.uploads = (
        part.declared._replace(service=own),
        [*filter(None, (artifact, inputs))],
    )
    part.current = await _find(backend, "jobs" if isinstance(own, Job) else "services", own.name)
    while not part.planned:
        try:
            part.planned = await backend.apply(own, True, None, part.note)
        except ZLayerError as error:
            key, _, text = str(error).partition(": ")
            if code_of(error) not in ("invalid", "invalid_request") or " " in key:
                error.add_note(
                    f"{part.declared.origin}: {own.name} was not accepted; nothing has changed"
                )
                raise
            if not text.startswith("a cycle") or not own.needs:
                return part.problem(key, text)
            # The files turn an order round. That cycle is gone by the time of this part's turn.
            own = own.model_copy(update={"needs": ()})
    if own is not part.declared.service:
        part.planned["up_to_date"] = False
    return None


async def _check_addresses(backend: ClusterBackend, parts: dict[str, _Part], part: _Part) -> None:
    """Warn of addresses that its needs won't give once all parts are applied."""
    own = part.declared.service
    for need in (name for name in own.needs if addresses_used(own, name)):
        other = parts.get(need)
        found = other.current if other else await _find(backend, "services", need)
        needed = {"kind": "job", "ports": {}, **(found["spec"] if found else {})}
        if other:  # Without `replicas`, a service keeps its number.
            needed |= other.declared.service.model_dump(include={"kind", "ports"})
            needed |= other.declared.service.model_dump(include={"replicas"}, exclude_none=True)
        part.warnings += filter(None, [address_warning(own, need, needed)])


async def _carry_out(
    backend: ClusterBackend, part: _Part, *, follows: bool, dry_run: bool
) -> Applied:
    """Apply a part. `follows`: a job that it needs has just got a run, or would get one."""
    own, answer = part.declared.service, part.planned
    if not dry_run and (follows or not answer.get("up_to_date")):
        answer = await backend.apply(own, False, None, part.note)
    action, run = _action(part, answer), answer.get("run")
    if action == "retried" and not dry_run:
        answer = await backend.change("jobs", own.name, "retry", run=run)
    elif action == "unchanged" and dry_run and follows and run is not None:
        action, run = "rerun", run + 1
    notes = [*(told for one in part.uploads for told in one.warnings), *answer["notes"]]
    notes += part.warnings if action != "unchanged" else ()
    if dry_run:  # It was judged without the changes before it.
        notes = [told for told in notes if not _is_about_needs(told, own.needs)]
    notes += [f"node {one} gets the change when it is back" for one in answer.get("partial", ())]
    if action == "unchanged" and part.current and part.current.get("phase") == "held":
        notes.append(part.current["verdict"]["reason"])
    diff = await _diff(backend, part) if dry_run and action in ("created", "updated") else ""
    version, revision = answer["version"], answer["revision"]
    return Applied(own.name, own.noun, action, version, revision, run, tuple(notes), diff)


def _is_about_needs(note: str, needs: tuple[str, ...]) -> bool:
    is_state = note.startswith(
        ("version ", "waiting for ", "run ", "there is no ", "the update of ")
    )
    return is_state and not {*needs}.isdisjoint(note.replace(",", "").split())


def _action(part: _Part, answer: Document) -> Action:
    if (current := part.current) is None:
        return "created"
    if answer["version"] != current["version"]:
        return "updated"
    if isinstance(part.declared.service, Service):
        is_scaled = part.declared.service.replicas not in (None, current["wanted"])
        is_dropped = current.get("waiting", current)["version"] != answer["version"]
        return "updated" if is_scaled or is_dropped or current["intent"] != "run" else "unchanged"
    if answer["run"] is None or (last := current["run"]) is None:
        return "unchanged"
    if answer["run"] != last["run"]:
        return "rerun"
    return "retried" if last["ended_ms"] and last["succeeded"] < last["count"] else "unchanged"


async def _diff(backend: ClusterBackend, part: _Part) -> str:
    own, current = part.declared.service, part.current
    old, label, new = {}, "/dev/null", own.model_dump(mode="json", exclude_unset=True)
    if current is not None:
        new = (
            job_declaration_of(own.name, job_to_spec(own)) if own.noun == "job" else normalized(own)
        )
        old = {key: one for key, one in current["spec"].items() if key != "replicas" or key in new}
        label = f"{own.name} (cluster, version {current['version']})"
        for key in (key for key in _COMPLETED if key in old and old[key] != new.get(key)):
            with contextlib.suppress(ZLayerError):  # Then the difference is shown.
                alone = await backend.apply(type(own)(**{**old, key: new.get(key)}), True, None)
                new |= {key: old[key]} if alone["version"] == current["version"] else {}
    lines = difference(old, new, (label, f"{own.name} ({part.declared.origin.name})"))
    return "".join(f"{line}\n" for line in lines)

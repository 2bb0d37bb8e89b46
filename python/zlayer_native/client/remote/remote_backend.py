"""The `ClusterBackend` over HTTP, used by the CLI and by `connect`."""

# ruff: noqa: D102 - see ClusterBackend

import base64
import contextlib
import copy
import os
import threading
import weakref
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from typing import Any, Self, cast

from zlayer_native import errors
from zlayer_native.client.admin.secrets import put_together
from zlayer_native.client.following.read_backend import Changed, Kind
from zlayer_native.client.generated.paths import EVENTS
from zlayer_native.client.http import artifacts
from zlayer_native.client.http.applications import HttpApplications
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.http_backend import HttpBackend
from zlayer_native.client.http.node_lookup import Directory
from zlayer_native.client.http.volumes import HttpVolumes
from zlayer_native.model.scalars.arguments import checked_text
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.model.scalars.projects import typed
from zlayer_native.model.text.suggestion import with_project
from zlayer_native.system.process_bound import check_process
lazy from zlayer_native.client.generated.documents import (
    ClusterHealth,
    DrainPreview,
    EventsAnswer,
    NewSecret,
    NodesListed,
    PlannedDrain,
    QueueView,
    ReplicaUsage,
    SecretsStored,
    SecretSummary,
    UsageReport,
)
lazy from zlayer_native.client.http.socket import Socket
lazy from zlayer_native.library.discovery.events import EventsPart
lazy from zlayer_native.model.applications.submission import Submission
lazy from zlayer_native.model.generated.spec import VersionNote
lazy from zlayer_native.model.packing.packing import Contents, Packed
lazy from zlayer_native.model.workload.workload import Workload

#: For each verb of `change` except `remove`: the API method, and whether it takes a body.
_CHANGES: dict[tuple[Kind, str], tuple[Callable[..., Any], bool]] = {
    ("services", "scale"): (Api.services_scale, True),
    ("services", "restart"): (Api.services_restart, False),
    ("services", "stop"): (Api.services_stop, False),
    ("services", "start"): (Api.services_start, False),
    ("services", "pause"): (Api.services_pause, False),
    ("services", "resume"): (Api.services_resume, False),
    ("services", "rollback"): (Api.services_roll_back, True),
    ("services", "rebalance"): (Api.services_rebalance, True),
    ("jobs", "trigger"): (Api.jobs_trigger, False),
    ("jobs", "cancel"): (Api.jobs_cancel, True),
    ("jobs", "requeue"): (Api.jobs_requeue, True),
    ("jobs", "retry"): (Api.jobs_retry, True),
}
#: The error class for each code that is not a refusal.
_ERRORS: dict[str, type[errors.ZLayerError]] = {
    "no_leader": errors.NoLeader,
    "not_leader": errors.NoLeader,
    "no_quorum": errors.NoQuorum,
    "outcome_unknown": errors.OutcomeUnknown,
    "overloaded": errors.Overloaded,
}


def _translate_error(error: errors.ApiError) -> errors.ZLayerError:
    """Return the error that `Cluster` would raise, or the original if there is no equivalent."""
    code = "invalid" if error.code in ("invalid_request", "body_too_large") else error.code
    if code == "revision_mismatch":
        return errors.RevisionMismatch(str(error), revision=error.revision)
    if code.startswith("artifact_"):
        return errors.ArtifactError(str(error), reason=code.removeprefix("artifact_"))
    if code in errors.MEMBERSHIP_CODES and code not in errors.REFUSALS:
        return errors.MembershipChangeRefused(str(error), code=code)
    if code in errors.REFUSALS or error.status == 409:
        is_full = (code, error.field) == ("limit_reached", errors.StoreFull.field)
        kind = errors.StoreFull if is_full else errors.REFUSALS.get(code, errors.Refused)
        refusal = kind(str(error), code=code)
        if error.field:
            refusal.field = error.field
        if error.advice:
            refusal.advice = error.advice
        return refusal
    return _ERRORS[code](str(error)) if code in _ERRORS else error


def _name_project(error: errors.ZLayerError, project: str) -> None:
    """Add `--project` to the commands that an error suggests, unless they name one."""
    if error.args and isinstance(message := error.args[0], str):
        error.args = (with_project(message, project), *error.args[1:])
    if hasattr(error, "__notes__"):
        error.__notes__ = [with_project(note, project) for note in error.__notes__]
    if isinstance(error, errors.ApiError):
        error.hint = with_project(error.hint, project)
    if isinstance(error, errors.ConfigError):
        error.problems = tuple(with_project(line, project) for line in error.problems)


class RemoteBackend(HttpBackend):
    """A `ClusterBackend`.

    Args:
        api: the API.
        note: receives a message when the servers are lost, and when they are back.
        translates: raise the errors that a `Cluster` would. The command line wants the API's own,
            which have its hints and decide its exit codes.
    """

    def __init__(
        self, api: Api, note: Callable[[str], None] = lambda _: None, *, translates: bool = True
    ) -> None:
        super().__init__(api, note)
        self._translates = translates
        #: Shared with the copies for other projects.
        self._is_closed = threading.Event()
        self._process = os.getpid()
        self._sockets: weakref.WeakSet[Socket] = weakref.WeakSet()

    @property
    def state(self) -> str:
        return "closed" if self._is_closed.is_set() else "open"

    def close(self) -> None:
        """Close the connections. Calls raise `Closed`, also those that wait on a WebSocket."""
        self._is_closed.set()
        if self._process == os.getpid():  # A forked child shares them with its parent.
            while self._sockets:
                self._sockets.pop().end(errors.Closed(is_meanwhile=True))
        self.api.__exit__()

    def check(self) -> None:
        check_process(self._process)
        if self.state != "open":
            raise errors.Closed

    @contextlib.contextmanager
    def errors(self) -> Iterator[None]:
        self.check()
        if not self._translates:
            yield
            return
        with self.advising():
            try:
                yield
            except errors.ApiError as error:
                self._raise_if_closed()
                if (translated := _translate_error(error)) is not error:
                    raise translated from None
                if error.hint and not hasattr(error, "__notes__"):
                    error.add_note(f"hint: {error.hint}")
                raise

    @contextlib.contextmanager
    def advising(self) -> Iterator[None]:
        try:
            yield
        except errors.ZLayerError as error:
            if project := self.api.project_query.get("project"):
                _name_project(error, project)
            raise

    def locate(self, *names: str) -> tuple[Self, Sequence[str]]:
        split = [typed(checked_text(name, "name")) for name in names]
        projects = {project for project, _ in split}
        if projects <= {None}:
            return self, names
        chosen = {project or self.api.project or "a name without a project" for project in projects}
        if len(chosen) > 1:
            why = f"a call acts in one project, but this one names {' and '.join(sorted(chosen))}"
            raise errors.InvalidRequest(why, code="invalid")
        other = copy.copy(self)
        other.api = self.api.in_project(chosen.pop())
        return other, [name for _, name in split]

    def _raise_if_closed(self) -> None:
        if self.state != "open":
            raise errors.Closed(is_meanwhile=True) from None

    async def _open(self, path: str, query: Mapping[str, Any]) -> Socket:
        socket = await super()._open(path, query)
        if self.state != "open":
            socket.close()
        self._raise_if_closed()
        self._sockets.add(socket)
        return socket

    @property
    def volumes(self) -> HttpVolumes:
        return HttpVolumes(self)

    @property
    def applications(self) -> HttpApplications:
        return HttpApplications(self)

    async def now(self) -> float:
        return await self.call(self.api.now)

    async def apply(
        self,
        declared: Workload,
        dry_run: bool,
        if_revision: int | None,
        note: VersionNote | None = None,
        *,
        force: bool = False,
        only: str | None = None,
        submission: Submission | None = None,
    ) -> Changed:
        # Unset keys are left to the server, which may be of another version.
        body: Any = declared.model_dump(mode="json", exclude_unset=True)
        api, name = self.api.applying(submission), declared.name

        def put(note: VersionNote) -> Changed:
            query: Any = {
                **note,
                "accept_volumes": ",".join(note.get("accept_volumes", ())) or None,
            }
            if declared.noun == "job":
                return api.jobs_apply(
                    name,
                    body,
                    dry_run=dry_run,
                    if_revision=if_revision,
                    force=force,
                    only=only,
                    **query,
                )
            return api.services_apply(name, body, dry_run=dry_run, if_revision=if_revision, **query)

        return await self.call(lambda: put(note or {}))

    async def change(self, kind: Kind, name: str, verb: str, **body: Any) -> Any:
        if verb == "remove":
            remove: Callable[..., Any] = Api.jobs_remove if kind == "jobs" else Api.services_remove
            return await self.send(remove, name, **body)
        query = {key: body.pop(key) for key in ("force", "dry_run") if key in body}
        operation, takes_body = _CHANGES[kind, verb]
        if not takes_body:
            return await self.send(operation, name)
        fields = {key: value for key, value in body.items() if value is not None}
        return await self.send(operation, name, fields, **query)

    async def admit(self, contents: Contents) -> None:
        await self.call(artifacts.admit, self.api, contents)

    async def store(
        self, packed: Packed, on_progress: Callable[[int], None] = lambda _: None
    ) -> bool:
        return await self.call(artifacts.upload, self.api, packed, on_progress)

    async def queue(self, **query: Any) -> QueueView:
        return await self.read(Api.queue_queue, **query)

    async def accounting(self, since_ms: int) -> UsageReport:
        return await self.read(Api.queue_accounting, since_ms=since_ms)

    async def usage(
        self, names: Sequence[str], *, all_projects: bool = False
    ) -> Sequence[ReplicaUsage]:
        backend = self.across(all_projects)
        return (await backend.read(Api.usage_index, all_projects=all_projects, name=names))["items"]

    async def secrets(self, *, all_projects: bool = False) -> Sequence[SecretSummary]:
        backend = self.across(all_projects)
        return (await backend.read(Api.secrets_index, all_projects=all_projects))["items"]

    async def put_secret(self, name: str, value: bytes | None, *, for_job: bool = False) -> Any:
        # Check the name here, because an invalid one may not be usable in a URL's path.
        if not is_name(name):
            raise errors.InvalidRequest(f"name: expected {NAME_EXPECTED}", code="invalid")
        if value is None:
            return await self.send(Api.secrets_remove, name)
        body: NewSecret = {"value": base64.b64encode(value).decode()}
        if for_job:
            body["for_job"] = True
        return await self.send(Api.secrets_put, name, body)

    async def put_secrets(self, values: Mapping[str, bytes]) -> SecretsStored:
        return await self.call(put_together, self.api, values)

    async def health(self) -> ClusterHealth:
        return await self.read(Api.overview_cluster_health)

    async def nodes(self, selector: str, after: int, limit: int, *, stale: bool) -> NodesListed:
        return await self.everywhere().read(
            Api.nodes_index,
            selector=selector,
            after=after,
            limit=limit,
            consistency=None if stale or after else "linearizable",
        )

    async def find_node(self, wanted: str, *, or_client: bool = False) -> int:
        directory = Directory(self.api.everywhere(), fresh=True)
        if or_client:
            return (await self.call(directory.identity, wanted))["id"]
        return (await self.call(directory.node, wanted))["id"]

    async def change_node(self, node_id: int, verb: str, **body: Any) -> None:
        await self.send(getattr(Api, f"nodes_{verb}"), int(node_id), body)

    async def preview_drain(self, **query: Any) -> DrainPreview:
        return await self.call(
            self.api.everywhere().nodes_preview_drain, cast("PlannedDrain", query)
        )

    async def events(self, after: int, limit: int) -> EventsAnswer:
        return await self.read(
            Api.events_index, after=after, limit=limit, consistency="linearizable"
        )

    async def event_news(self, after: int) -> AsyncGenerator[EventsPart]:
        position = {"after": after}
        parts: AsyncGenerator[EventsPart] = self.watch(EVENTS, position)
        async with contextlib.aclosing(parts):
            async for part in parts:
                position["after"] = part["revision"]
                yield part

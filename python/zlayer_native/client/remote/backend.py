"""The way to a cluster over HTTP, for the command line and for `connect`."""

# ruff: noqa: D102 - see ClusterBackend

from __future__ import annotations

import base64
import contextlib
import copy
import os
import threading
import weakref
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Self

from zlayer_native import errors
from zlayer_native.client.admin.secrets import put_together
from zlayer_native.client.following.backend import Document, Kind
from zlayer_native.client.http import artifacts, compat
from zlayer_native.client.http.applications import HttpApplications
from zlayer_native.client.http.backend import HttpBackend, query_of
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.event_stream import EVENTS
from zlayer_native.client.http.node_lookup import Directory
from zlayer_native.client.http.paths import (
    DRAIN_PREVIEW,
    NODES,
    SECRETS,
    secret_path,
    workload_path,
)
from zlayer_native.client.http.volumes import HttpVolumes
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.model.scalars.projects import typed
from zlayer_native.model.text.suggestion import with_project
from zlayer_native.system.process_bound import check_process

if TYPE_CHECKING:
    from zlayer_native.client.http.socket import Socket
    from zlayer_native.model.generated.spec import VersionNote
    from zlayer_native.model.packing.packing import Contents, Packed
    from zlayer_native.model.workload.workload import Workload

_FRESH = {"consistency": "linearizable"}
#: The errors of the codes that are no refusals.
_ERRORS: dict[str, type[errors.ZLayerError]] = {
    "no_leader": errors.NoLeader,
    "not_leader": errors.NoLeader,
    "no_quorum": errors.NoQuorum,
    "outcome_unknown": errors.OutcomeUnknown,
    "overloaded": errors.Overloaded,
}


def _translated(error: errors.ApiError) -> errors.ZLayerError:
    """Return the error that `Cluster` would raise; the same if it has none like it."""
    code = "invalid" if error.code in ("invalid_request", "body_too_large") else error.code
    if code == "revision_mismatch":
        return errors.RevisionMismatch(str(error), revision=error.revision)
    if code.startswith("artifact_"):
        return errors.ArtifactError(str(error), reason=code.removeprefix("artifact_"))
    if code in errors.MEMBERSHIP_CODES and code not in errors.REFUSALS:
        return errors.MembershipChangeRefused(str(error), code=code)
    if code in errors.REFUSALS or error.status == 409:
        refusal = errors.REFUSALS.get(code, errors.Refused)(str(error), code=code)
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
        note: is told when the servers are away, and back.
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
                self._check_meanwhile()
                if (translated := _translated(error)) is not error:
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
        split = [typed(name) if isinstance(name, str) else (None, name) for name in names]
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

    def _check_meanwhile(self) -> None:
        if self.state != "open":
            raise errors.Closed(is_meanwhile=True) from None

    async def _open(self, path: str, query: Mapping[str, Any]) -> Socket:
        socket = await super()._open(path, query)
        if self.state != "open":
            socket.close()
        self._check_meanwhile()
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
    ) -> Any:
        # What is not set is left to the server, which may be of another version.
        body = declared.model_dump(mode="json", exclude_unset=True)
        query = query_of(
            {
                "dry_run": dry_run,
                "if_revision": if_revision,
                "force": force and declared.noun == "job",
                "only": only,
                **(note or {}),
            }
        )
        path = workload_path(f"{declared.noun}s", declared.name)

        def put() -> Any:
            try:
                return self.api.put(path, body, query)
            except errors.ApiError as error:
                if not compat.lacks_source(error):
                    raise
            return self.api.put(path, body, {k: one for k, one in query.items() if k != "source"})

        return await self.call(put)

    async def change(self, kind: Kind, name: str, verb: str, **body: Any) -> Any:
        with self.errors():
            query = query_of({key: body.pop(key, False) for key in ("force", "dry_run")})
            if verb == "remove":
                query = {**query, **query_of(body)}
                return await self.call(self.api.delete, workload_path(kind, name), query)
            given = {key: value for key, value in body.items() if value is not None}
            return await self.call(
                self.api.post, f"{workload_path(kind, name)}/{verb}", given, query
            )

    async def admit(self, contents: Contents) -> None:
        await self.call(artifacts.admit, self.api, contents)

    async def store(
        self, packed: Packed, on_progress: Callable[[int], None] = lambda _: None
    ) -> bool:
        return await self.call(artifacts.upload, self.api, packed, on_progress)

    async def queue(self, **query: Any) -> Any:
        return await self.get("/api/v1/queue", **query)

    async def accounting(self, since_ms: int) -> Any:
        return await self.get("/api/v1/accounting", since_ms=since_ms)

    async def usage(self, names: Sequence[str], *, all_projects: bool = False) -> Sequence[Any]:
        return await self.items("/api/v1/usage", all_projects, name=[*names])

    async def secrets(self, *, all_projects: bool = False) -> Sequence[Any]:
        return await self.items(SECRETS, all_projects)

    async def put_secret(self, name: str, value: bytes | None, *, for_job: bool = False) -> Any:
        if not is_name(name):  # It may not fit into a path.
            raise errors.InvalidRequest(f"name: expected {NAME_EXPECTED}", code="invalid")
        if value is None:
            return await self.call(self.api.delete, secret_path(name))
        body = {"value": base64.b64encode(value).decode(), **({"for_job": True} if for_job else {})}
        return await self.call(self.api.put, secret_path(name), body)

    async def put_secrets(self, values: Mapping[str, bytes]) -> Any:
        return await self.call(put_together, self.api, values)

    async def health(self) -> Mapping[str, Any]:
        return await self.get("/api/v1/cluster/health")

    async def nodes(self, selector: str, after: int, limit: int, *, stale: bool) -> Document:
        fresh = {} if stale or after else _FRESH
        return await self.everywhere().get(
            NODES, selector=selector, after=after, limit=limit, **fresh
        )

    async def find_node(self, wanted: str, *, or_client: bool = False) -> int:
        directory = Directory(self.api.everywhere())
        found = await self.call(directory.identity if or_client else directory.node, wanted)
        return int(found["id"])

    async def change_node(self, node_id: int, what: str, **body: Any) -> None:
        # A second choice of the refused machine would undo the first.
        send = self.api.post if what == "choose" else self.api.put
        await self.call(send, f"{NODES}/{int(node_id)}/{what}", body)

    async def preview_drain(self, **query: Any) -> Any:
        return await self.call(self.api.everywhere().post, DRAIN_PREVIEW, query)

    async def events(self, after: int, limit: int) -> Document:
        return await self.get(EVENTS, after=after, limit=limit, **_FRESH)

    async def event_news(self, after: int) -> AsyncGenerator[Any]:
        position = {"after": after}
        async with contextlib.aclosing(self.watch(EVENTS, position)) as parts:
            async for part in parts:
                position["after"] = part["revision"]
                yield part

"""Services of a cluster: declare them, change them, wait for them, read what they write."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from zlayer_native._bridge.generated.services import ServiceView as ServiceDocument
from zlayer_native._bridge.server import Server
from zlayer_native._process_bound import ProcessBound
from zlayer_native._public import public
from zlayer_native.cluster.endpoints import Endpoint, follow_endpoints, read_endpoints
from zlayer_native.cluster.lock import Duration, owner
from zlayer_native.cluster.rollout_wait import wait_for_rollout
from zlayer_native.cluster.service_model import (
    PlacementReason,
    ServiceChange,
    ServiceSummary,
    ServiceView,
)
from zlayer_native.cluster.service_output import OutputLine, read_lines
from zlayer_native.cluster.service_watch import ServiceState, follow_services, services_of_core
from zlayer_native.errors import ArtifactError, ConfigError
from zlayer_native.log import get_logger
from zlayer_native.operations.artifacts import ArtifactOperations
from zlayer_native.operations.services import ServiceOperations
from zlayer_native.services import Service
from zlayer_native.services.local_files import resolve
from zlayer_native.services.reading import read_declared
from zlayer_native.services.workload import W, Workload

if TYPE_CHECKING:
    from zlayer_native.services.packing import Contents

_PAGE = 500

_log = get_logger(__name__)


@public
class ClusterServices(ProcessBound):
    """The cluster's services. Usable on any server, not only the leader.

    Every method raises `NoLeader` while there is no leader. A change raises `ServiceNotFound`,
    `InvalidRequest`, `ServiceBusy` when concurrent changes keep conflicting, and `OutcomeUnknown`
    when it may have been made.
    """

    def __init__(self, core: Server) -> None:
        self._core = core

    def _describe(self) -> str:
        return self._core.state

    async def apply(
        self,
        service: Service | Mapping[str, Any] | str | os.PathLike[str],
        *,
        dry_run: bool = False,
        if_revision: int | None = None,
    ) -> ServiceChange:
        """Create a service, or roll out changes to it. Use `wait` to wait for the rollout.

        A local `artifact` is packed and uploaded first. Its path is relative to the service file,
        or else to the working directory. Warnings about its files are logged, and are in `notes`.

        Args:
            service: a `Service`, its equivalent as plain data, or the path of a file with one
                service.
            dry_run: change nothing; the result shows what would happen, and why replicas can't be
                placed.
            if_revision: required current revision; 0 means that the service must not exist yet.

        Raises:
            ConfigError: the declaration is invalid; the message has a line for each problem.
            RevisionMismatch: the service has a different revision.
            ArtifactError: its artifact could not be stored on a majority of the servers.
        """
        declared, warnings = await prepared(self._core, Service, service, upload=not dry_run)
        change = ServiceOperations(self._core, owner(), declared.name, dry_run, if_revision)
        answer = await change.apply(declared)
        return ServiceChange.of({**answer, "notes": [*warnings, *answer["notes"]]})

    async def scale(
        self, name: str, replicas: int | None = None, *, by: int | None = None
    ) -> ServiceChange:
        """Change the number of replicas of a service. This does not create a new version.

        Args:
            name: name of the service.
            replicas: the new number of replicas.
            by: a relative change instead of `replicas`, such as 2 or -1.
        """
        if (replicas is None) == (by is None):
            raise TypeError(f"scale {name}: expected either a number of replicas or `by`")
        return ServiceChange.of(await self._operations(name).scale(replicas, by))

    async def restart(self, name: str) -> ServiceChange:
        """Replace all replicas, a few at a time, as an update does."""
        return ServiceChange.of(await self._operations(name).change("restart"))

    async def stop(self, name: str) -> ServiceChange:
        """Stop all replicas. The service stays declared, and `start` runs it again."""
        return ServiceChange.of(await self._operations(name).change("stop"))

    async def start(self, name: str) -> ServiceChange:
        """Run the replicas of a stopped service again."""
        return ServiceChange.of(await self._operations(name).change("start"))

    async def pause(self, name: str) -> ServiceChange:
        """Pause the rollout until `resume` is called."""
        return ServiceChange.of(await self._operations(name).change("pause"))

    async def resume(self, name: str) -> ServiceChange:
        """Resume a paused or held rollout."""
        return ServiceChange.of(await self._operations(name).change("resume"))

    async def rollback(self, name: str, to: int | None = None) -> ServiceChange:
        """Roll back to version `to`, or by default to the previous version.

        Raises:
            VersionNotFound: the version is no longer kept; `get` lists the available ones.
        """
        return ServiceChange.of(await self._operations(name).roll_back(to))

    async def rebalance(self, name: str, max_moves: int = 10) -> ServiceChange:
        """Move replicas to other nodes where that spreads the service more evenly."""
        return ServiceChange.of(await self._operations(name).rebalance(max_moves))

    async def remove(self, name: str) -> ServiceChange:
        """Stop all replicas of a service, then delete it and its versions."""
        return ServiceChange.of(await self._operations(name).change("remove"))

    async def list(self) -> Sequence[ServiceSummary]:
        """Return all services, sorted by name."""
        found: list[ServiceSummary] = []
        after = ""
        while True:
            page = await self._core.admin_request({"services": {"after": after, "limit": _PAGE}})
            found += map(ServiceSummary.of, page["items"])
            if len(page["items"]) < _PAGE:
                return found
            after = page["items"][-1]["name"]

    async def get(self, name: str) -> ServiceView:
        """Return a service's declaration, versions and replicas, and what it is waiting for.

        Raises:
            ServiceNotFound: the service does not exist.
        """
        return ServiceView.of(await self._show(name))

    async def explain(self, name: str) -> Sequence[PlacementReason]:
        """Return, for each node, why no further replica of a service is placed there.

        Raises:
            ServiceNotFound: the service does not exist.
        """
        found = await self._show(name, why=True)
        return [
            PlacementReason(one["reason"], one["text"], one["node_id"], 1) for one in found["nodes"]
        ]

    async def wait(self, service: str | ServiceChange, timeout: float | None = None) -> ServiceView:
        """Wait until every wanted replica is ready in the new version; return the service.

        For a stopped service, wait until no replica is left. Survives a change of leader.

        Args:
            service: the result of a change, or a service name. With a result, the wait fails if the
                service was rolled back to a different version. With a name, it fails if the newest
                version was rolled back, however long ago.
            timeout: seconds; None waits indefinitely.

        Raises:
            RolloutFailed: the update was rolled back, or is held.
            RolloutTimeout: the timeout expired; the message says what the service is waiting for.
            ServiceNotFound: the service does not exist, or its removal has finished.
        """
        if isinstance(service, str):
            name, version = service, None
        else:
            name, version = service.name, service.version
        return ServiceView.of(await wait_for_rollout(self._core, name, version, timeout))

    def watch(self, *names: str) -> AsyncIterator[ServiceState]:
        """Yield the current state of each service and its replicas, then every change.

        The watch survives a change of leader. A removed service has the phase `removed`.

        Args:
            names: names of the services; none for all. A service that does not exist yet is
                reported once it is created.
        """
        return follow_services(services_of_core(self._core, names))

    async def endpoints(self, name: str, port: str | None = None) -> tuple[Endpoint, ...]:
        """Return the current endpoints of a service; `str()` of each is `host:port`.

        Args:
            name: name of the service.
            port: name of the port; may be left out if the service has only one.

        Raises:
            ServiceNotFound: the service does not exist.
            InvalidRequest: it has no such port, or has several and none was named.
            NoLeader: there has been no leader for 15 s.
        """
        return await read_endpoints(services_of_core(self._core, [name]), name, port)

    def watch_endpoints(
        self, name: str, port: str | None = None
    ) -> AsyncIterator[tuple[Endpoint, ...]]:
        """Yield the current endpoints of a service, and again whenever they change.

        The watch survives a change of leader. A service that does not exist yet is reported once it
        is created; a removed one has no endpoints. Takes the arguments of `endpoints`.

        Raises:
            InvalidRequest: as `endpoints`.
        """
        return follow_endpoints(services_of_core(self._core, [name]), port)

    def logs(
        self,
        name: str,
        *,
        follow: bool = False,
        since: Duration | None = None,
        slot: int | None = None,
        previous: bool = False,
    ) -> AsyncIterator[OutputLine]:
        """Yield the output of a service's replicas, merged by time.

        Args:
            name: name of the service.
            follow: keep streaming new output, even across a change of leader.
            since: only output newer than this; seconds, or text such as `10m`.
            slot: only this replica: 3 for `web.3`.
            previous: read the most recently ended replica of each slot.

        Raises:
            ServiceNotFound: there is no such service, or it was removed.
            InvalidRequest: it has too many replicas to read all at once; choose one with `slot`.
        """
        return read_lines(
            self._core, name, follow=follow, since=since, slot=slot, previous=previous
        )

    async def _show(self, name: str, *, why: bool = False) -> ServiceDocument:
        return await self._core.admin_request({"service": {"name": name, "why": why}})

    def _operations(self, name: str) -> ServiceOperations:
        return ServiceOperations(self._core, owner(), name)


async def _read_in_thread(chunks: Iterator[bytes]) -> AsyncIterator[bytes]:
    while chunk := await asyncio.to_thread(next, chunks, b""):
        yield chunk


async def prepared(
    core: Server,
    model: type[W],
    given: W | Mapping[str, Any] | str | os.PathLike[str],
    *,
    upload: bool,
) -> tuple[W, Sequence[str]]:
    """Return a service or job with its local files read, and the warnings about its artifact.

    With `upload`, the artifact is stored.
    """
    loop = asyncio.get_running_loop()

    def admit(contents: Contents) -> None:
        asyncio.run_coroutine_threadsafe(_admit(core, contents), loop).result()

    declared, packed = await asyncio.to_thread(lambda: resolve(_declared(model, given), admit))
    if packed is None:
        return declared, ()
    for warning in packed.warnings:
        _log.warning(warning, **{model.noun: declared.name})
    if upload:
        artifact = ArtifactOperations(core, packed.sha256)
        if not await artifact.offer(packed.size):
            await artifact.store(packed.size, _read_in_thread(packed.chunks()))
    return declared, packed.warnings


async def _admit(core: Server, contents: Contents) -> None:
    """Raise if an artifact is too large. Other faults are left to the upload."""
    from zlayer_native.services.packing import NO_SHA256

    try:
        await ArtifactOperations(core, NO_SHA256).offer(contents.size)
    except ArtifactError as error:
        if error.reason == "too_large":
            largest = contents.largest("{} bytes".format)
            raise ArtifactError(f"{error}; {largest}", reason=error.reason) from None


def _declared(model: type[W], given: W | Mapping[str, Any] | str | os.PathLike[str]) -> W:
    if isinstance(given, model):
        return given
    if isinstance(given, Workload):
        raise ConfigError(f"{given.name} is a {given.noun}: use cluster.{given.noun}s.apply")
    if isinstance(given, Mapping):
        return model(**given)
    path = os.fspath(given)
    found = [one.service for one in read_declared([path], model)]
    if len(found) > 1:
        names = ", ".join(one.name for one in found)
        raise ConfigError(
            f"{path} has several {model.noun}s ({names}): load them with `read_{model.noun}s` and"
            " apply each one"
        )
    return found[0]

"""Services of a cluster: declare them, change them, wait for them, read what they write."""

import os
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, cast

from zlayer_native._public import public
from zlayer_native.client.apply.diff import differences
from zlayer_native.client.apply.parts import of_one
from zlayer_native.client.connection.cluster_backend import ClusterBackend
from zlayer_native.client.connection.service_output import OutputLine, read_lines
from zlayer_native.client.connection.workloads import applied, list_all_services
from zlayer_native.client.following.waits import Late, first, service_states
from zlayer_native.errors import RolloutFailed, RolloutTimeout
from zlayer_native.library.discovery.endpoints import Endpoint, follow_endpoints, read_endpoints
from zlayer_native.library.discovery.service_watch import ServiceState, follow_services
from zlayer_native.model.scalars.arguments import Duration, optional_seconds, seconds, wrong_type
from zlayer_native.model.services import Service, rollout
from zlayer_native.model.views.applied import Applied
from zlayer_native.model.views.services import (
    PlacementReason,
    ServiceChange,
    ServiceSummary,
    ServiceView,
)
from zlayer_native.system.log import get_logger
from zlayer_native.system.process_bound import ProcessBound
from zlayer_native.system.threads import in_thread
lazy from zlayer_native.client.generated.documents import ServiceShown


@public
class ClusterServices(ProcessBound):
    """The cluster's services. Usable on any server, not only the leader.

    Every method raises `NoLeader` while there is no leader. A change raises `ServiceNotFound`,
    `InvalidRequest`, `ServiceBusy` when concurrent changes keep conflicting, and `OutcomeUnknown`
    when it may have been made. `apply` raises `Superseded` rather than overwrite a change that was
    submitted after it.

    With `connect`, a name may be that of another project, such as `vision/web`. A result then has
    the same `name`, so that it can be passed on.
    """

    def __init__(self, core: ClusterBackend) -> None:
        self._backend = core

    def _describe(self) -> str:
        return self._backend.state

    async def apply(
        self,
        service: Service | Mapping[str, Any] | str | os.PathLike[str],
        *,
        dry_run: bool = False,
        if_revision: int | None = None,
        pull: bool = False,
        accept_volumes: Sequence[str] = (),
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
            pull: look up the image's tag, also with `pull: once`.
            accept_volumes: names of volumes that may start empty after a rename, or get the data
                of another service.

        Raises:
            ConfigError: the declaration is invalid; the message has a line for each problem.
            RevisionMismatch: the service has a different revision.
            ArtifactError: its artifact could not be stored on a majority of the servers.
        """
        return ServiceChange.of(
            await applied(
                self._backend,
                Service,
                service,
                dry_run,
                if_revision,
                pull=pull,
                accept_volumes=accept_volumes,
            )
        )

    async def diff(self, service: Service | Mapping[str, Any] | str | os.PathLike[str]) -> str:
        """Return a unified diff of the cluster's service and this one; empty if none.

        It takes what `apply` takes. Both sides have every default, and nothing is uploaded.
        """
        part = await in_thread(lambda: of_one(service, Service))
        ((_, lines),) = [found async for found in differences(self._backend, [part])]
        return "".join(f"{line}\n" for line in lines)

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
        return await self._change(name, "scale", replicas=replicas, by=by)

    async def restart(self, name: str) -> ServiceChange:
        """Replace all replicas, a few at a time, as an update does."""
        return await self._change(name, "restart")

    async def stop(self, name: str) -> ServiceChange:
        """Stop all replicas. The service stays declared, and `start` runs it again."""
        return await self._change(name, "stop")

    async def start(self, name: str) -> ServiceChange:
        """Run the replicas of a stopped service again."""
        return await self._change(name, "start")

    async def pause(self, name: str) -> ServiceChange:
        """Pause the rollout until `resume` is called."""
        return await self._change(name, "pause")

    async def resume(self, name: str) -> ServiceChange:
        """Resume a paused or held rollout, or override its wait for a private network."""
        return await self._change(name, "resume")

    async def rollback(self, name: str, to: int | None = None) -> ServiceChange:
        """Roll back to version `to`, or by default to the last one that ran with other settings.

        The result's `notes` say what differs. A second rollback without `to` changes nothing.

        Raises:
            VersionNotFound: the version is no longer kept; `get` lists the available ones.
            InvalidRequest: there is no `to`, and no update to undo.
        """
        return await self._change(name, "rollback", to=to)

    async def rebalance(
        self, name: str, max_moves: int = 10, *, dry_run: bool = False
    ) -> ServiceChange:
        """Move replicas to other nodes where that spreads the service more evenly."""
        return await self._change(name, "rebalance", max_moves=max_moves, dry_run=dry_run)

    async def remove(self, name: str, *, force: bool = False) -> ServiceChange:
        """Stop all replicas of a service, then delete it and its versions.

        Outside the project `default`, this raises `NotOwner` if another owner's run waits for the
        service, unless `force` is set.
        """
        return await self._change(name, "remove", force=force)

    async def list(self, *, all_projects: bool = False) -> Sequence[ServiceSummary]:
        """Return the project's services, sorted by name.

        Args:
            all_projects: those of all projects that the caller may see. Outside `default`, their
                names are then `PROJECT..NAME`.
        """
        return [*map(ServiceSummary.of, await list_all_services(self._backend, all_projects))]

    async def get(self, name: str) -> ServiceView:
        """Return a service's declaration, versions and replicas, and what it is waiting for.

        Raises:
            ServiceNotFound: the service does not exist.
        """
        backend, (own,) = self._backend.locate(name)
        return ServiceView.of({**await backend.show("services", own), "name": name})

    async def explain(self, name: str) -> Sequence[PlacementReason]:
        """Return, for each node, why no further replica of a service is placed there.

        Raises:
            ServiceNotFound: the service does not exist.
        """
        backend, (own,) = self._backend.locate(name)
        found = await backend.show("services", own, why=True)
        return [
            PlacementReason(one["reason"], one["text"], one["node_id"], 1) for one in found["nodes"]
        ]

    async def wait(
        self, service: str | ServiceChange | Applied, timeout: Duration | None = None
    ) -> ServiceView:
        """Wait until every wanted replica is ready in the new version; return the service.

        For a stopped service, wait until no replica runs. Survives a change of leader.

        Args:
            service: the result of a change, or a service name. With a result, the wait fails if the
                service was rolled back to a different version. With a name, it fails if the newest
                version was rolled back, however long ago.
            timeout: longest wait; None waits indefinitely.

        Raises:
            RolloutFailed: the update was rolled back or is held, a need has failed, a replica does
                not start with a new address or secret, or a rebalance has left one on its old node.
            RolloutTimeout: the timeout expired; the message says what the service is waiting for.
            ServiceNotFound: the service does not exist, or its removal has finished.
        """
        timeout = optional_seconds(timeout, "timeout")
        if isinstance(service, str):
            name, version = service, None
        elif hasattr(service, "version"):
            name, version = service.name, service.version
        else:
            raise wrong_type("service", "a name, or the result of a change", service)
        done = await wait_for_version(self._backend, name, version, timeout)
        if returned := rollout.rebalance_failure(done):
            raise RolloutFailed(returned, phase=done["phase"])
        return ServiceView.of({**done, "name": name})

    def watch(self, *names: str) -> AsyncIterator[ServiceState]:
        """Yield the current state of each service and its replicas, then every change.

        The watch survives a change of leader. A removed service has the phase `removed`.

        Args:
            names: names of the services; none for all. A service that does not exist yet is
                reported once it is created.
        """
        backend, own = self._backend.locate(*names)
        return follow_services(backend.service_news(own))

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
        backend, (own,) = self._backend.locate(name)
        with backend.advising():
            return await read_endpoints(backend.service_news([own]), own, port)

    def watch_endpoints(
        self, name: str, port: str | None = None
    ) -> AsyncIterator[tuple[Endpoint, ...]]:
        """Yield the current endpoints of a service, and again whenever they change.

        The watch survives a change of leader. A service that does not exist yet is reported once it
        is created; a removed one has no endpoints. Takes the arguments of `endpoints`.

        Raises:
            InvalidRequest: as `endpoints`.
        """
        backend, (own,) = self._backend.locate(name)
        return follow_endpoints(backend.service_news([own]), port)

    def logs(
        self,
        name: str,
        *,
        follow: bool = False,
        since: Duration | None = None,
        slot: int | None = None,
        previous: bool = False,
        tail: int | None = None,
    ) -> AsyncIterator[OutputLine]:
        """Yield the output of a service's replicas, merged by time.

        Args:
            name: name of the service.
            follow: keep streaming new output, even across a change of leader.
            since: only output newer than this; seconds, or text such as `10m`.
            slot: only this replica: 3 for `web.3`.
            previous: read the most recently ended replica of each slot.
            tail: of what was written so far, only so many last lines of each replica.

        Raises:
            ServiceNotFound: there is no such service, or it was removed.
            InvalidRequest: it has too many replicas to read all at once; choose one with `slot`.
        """
        which: dict[str, Any] = {"slot": slot, "previous": previous}
        age = None if since is None else seconds(since, "since")
        backend, (own,) = self._backend.locate(name)
        return read_lines(backend, own, which, follow=follow, tail=tail, age=age)

    async def _change(self, name: str, verb: str, **body: Any) -> ServiceChange:
        backend, (own,) = self._backend.locate(name)
        return ServiceChange.of(
            {**await backend.change("services", own, verb, **body), "name": name}
        )


async def wait_for_version(
    cluster: ClusterBackend,
    name: str,
    version: int | None,
    timeout: float | None,
    verb: str = "",
) -> ServiceShown:
    """Wait as `ClusterServices.wait` does, and return the service's document.

    `verb` is the change. After `apply`, a stop or another version also fails the wait.
    """

    def is_over(found: ServiceShown) -> bool:
        if verb == "apply" and version and (why := rollout.overruled(found, version, verb)):
            raise RolloutFailed(why, phase=found["phase"])
        if failed := rollout.failure(found, version, verb):
            raise RolloutFailed(failed, phase=found["phase"])
        return rollout.is_done(found, version, verb)

    backend, (own,) = cluster.locate(name)
    with backend.advising():
        try:
            done = await first(service_states(backend, own, timeout), is_over)
        except Late as late:
            last = cast("ServiceShown | None", late.found)
            awaited = rollout.awaited(last) if last else late.trouble
            message = f"timed out after {timeout:g} s waiting for {name}: {awaited}"
            raise RolloutTimeout(f"{message}\nthe rollout continues") from None
    for remark in rollout.remarks(done) if version else ():
        get_logger("zlayer_native.cluster.services").warning(remark)
    return done

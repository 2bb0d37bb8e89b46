"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

import os
from collections.abc import Mapping, Sequence
from typing import Any

import zlayer_native.client.connection.services as original
from zlayer_native._public import public_blocking
from zlayer_native.client.connection.service_output import OutputLine
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.discovery.endpoints import Endpoint
from zlayer_native.library.discovery.service_watch import ServiceState
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.model.services import Service
from zlayer_native.model.views.applied import Applied
from zlayer_native.model.views.services import (
    PlacementReason,
    ServiceChange,
    ServiceSummary,
    ServiceView,
)
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterServices(ProcessBound):
    """The same as `zlayer_native.ClusterServices`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterServices = cluster.services
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def apply(
        self,
        service: Service | Mapping[str, Any] | str | os.PathLike[str],
        *,
        dry_run: bool = False,
        if_revision: int | None = None,
        pull: bool = False,
        accept_volumes: Sequence[str] = (),
    ) -> ServiceChange:
        """Create a service, or roll out changes to it. Use `wait` to wait for the rollout."""
        return self._loop.run(
            self._inner.apply(
                service,
                dry_run=dry_run,
                if_revision=if_revision,
                pull=pull,
                accept_volumes=accept_volumes,
            )
        )

    def diff(self, service: Service | Mapping[str, Any] | str | os.PathLike[str]) -> str:
        """Return a unified diff of the cluster's service and this one; empty if none."""
        return self._loop.run(self._inner.diff(service))

    def scale(
        self, name: str, replicas: int | None = None, *, by: int | None = None
    ) -> ServiceChange:
        """Change the number of replicas of a service. This does not create a new version."""
        return self._loop.run(self._inner.scale(name, replicas, by=by))

    def restart(self, name: str) -> ServiceChange:
        """Replace all replicas, a few at a time, as an update does."""
        return self._loop.run(self._inner.restart(name))

    def stop(self, name: str) -> ServiceChange:
        """Stop all replicas. The service stays declared, and `start` runs it again."""
        return self._loop.run(self._inner.stop(name))

    def start(self, name: str) -> ServiceChange:
        """Run the replicas of a stopped service again."""
        return self._loop.run(self._inner.start(name))

    def pause(self, name: str) -> ServiceChange:
        """Pause the rollout until `resume` is called."""
        return self._loop.run(self._inner.pause(name))

    def resume(self, name: str) -> ServiceChange:
        """Resume a paused or held rollout, or override its wait for a private network."""
        return self._loop.run(self._inner.resume(name))

    def rollback(self, name: str, to: int | None = None) -> ServiceChange:
        """Roll back to version `to`, or by default to the last one that ran with other settings."""
        return self._loop.run(self._inner.rollback(name, to))

    def rebalance(self, name: str, max_moves: int = 10, *, dry_run: bool = False) -> ServiceChange:
        """Move replicas to other nodes where that spreads the service more evenly."""
        return self._loop.run(self._inner.rebalance(name, max_moves, dry_run=dry_run))

    def remove(self, name: str, *, force: bool = False) -> ServiceChange:
        """Stop all replicas of a service, then delete it and its versions."""
        return self._loop.run(self._inner.remove(name, force=force))

    def list(self, *, all_projects: bool = False) -> Sequence[ServiceSummary]:
        """Return the project's services, sorted by name."""
        return self._loop.run(self._inner.list(all_projects=all_projects))

    def get(self, name: str) -> ServiceView:
        """Return a service's declaration, versions and replicas, and what it is waiting for."""
        return self._loop.run(self._inner.get(name))

    def explain(self, name: str) -> Sequence[PlacementReason]:
        """Return, for each node, why no further replica of a service is placed there."""
        return self._loop.run(self._inner.explain(name))

    def wait(
        self, service: str | ServiceChange | Applied, timeout: Duration | None = None
    ) -> ServiceView:
        """Wait until every wanted replica is ready in the new version; return the service."""
        return self._loop.run(self._inner.wait(service, timeout))

    def watch(self, *names: str) -> ClosableIterator[ServiceState]:
        """Yield the current state of each service and its replicas, then every change."""
        return self._loop.each(self._inner.watch(*names))

    def endpoints(self, name: str, port: str | None = None) -> tuple[Endpoint, ...]:
        """Return the current endpoints of a service; `str()` of each is `host:port`."""
        return self._loop.run(self._inner.endpoints(name, port))

    def watch_endpoints(
        self, name: str, port: str | None = None
    ) -> ClosableIterator[tuple[Endpoint, ...]]:
        """Yield the current endpoints of a service, and again whenever they change."""
        return self._loop.each(self._inner.watch_endpoints(name, port))

    def logs(
        self,
        name: str,
        *,
        follow: bool = False,
        since: Duration | None = None,
        slot: int | None = None,
        previous: bool = False,
        tail: int | None = None,
    ) -> ClosableIterator[OutputLine]:
        """Yield the output of a service's replicas, merged by time."""
        return self._loop.each(
            self._inner.logs(
                name, follow=follow, since=since, slot=slot, previous=previous, tail=tail
            )
        )

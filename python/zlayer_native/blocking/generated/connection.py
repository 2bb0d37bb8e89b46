"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

import os
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from typing import Any, Literal

from zlayer_native._public import public_blocking
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.blocking.values import KV
from zlayer_native.system.process_bound import ProcessBound
lazy import zlayer_native.client.connection.connection as original
lazy from zlayer_native.blocking.generated.apps import ClusterApps
lazy from zlayer_native.blocking.generated.jobs import ClusterJobs
lazy from zlayer_native.blocking.generated.secrets import ClusterSecrets
lazy from zlayer_native.blocking.generated.services import ClusterServices
lazy from zlayer_native.blocking.generated.volumes import ClusterVolumes
lazy from zlayer_native.client.inside.ports import PortForward
lazy from zlayer_native.library.discovery.events import Event, EventsCompacted, NodeEvent
lazy from zlayer_native.model.scalars.arguments import Duration
lazy from zlayer_native.model.views.applied import Applied
lazy from zlayer_native.model.views.health import ClusterHealth
lazy from zlayer_native.model.views.nodes import ExecResult, Node, StrandedReplica, Usage
lazy from zlayer_native.model.views.queue import OwnerUsage, QueueEntry


@public_blocking
class Connection(ProcessBound):
    """The same as `zlayer_native.Connection`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.Connection = cluster
        self._loop = loop
        self.values = KV(cluster, loop)

    def _describe(self) -> str:
        return self._inner._describe()

    @cached_property
    def services(self) -> ClusterServices:
        """The cluster's services."""
        return ClusterServices(self._inner, self._loop)

    @cached_property
    def jobs(self) -> ClusterJobs:
        """The cluster's jobs."""
        return ClusterJobs(self._inner, self._loop)

    @cached_property
    def apps(self) -> ClusterApps:
        """The applications."""
        return ClusterApps(self._inner, self._loop)

    @cached_property
    def secrets(self) -> ClusterSecrets:
        """The secrets of services and jobs."""
        return ClusterSecrets(self._inner, self._loop)

    @cached_property
    def volumes(self) -> ClusterVolumes:
        """The named volumes of services."""
        return ClusterVolumes(self._inner, self._loop)

    def apply(
        self,
        *paths: str | os.PathLike[str],
        vars: Mapping[str, str | float | bool] | None = None,
        var_files: Sequence[str | os.PathLike[str]] = (),
        message: str = "",
        dry_run: bool = False,
        wait: bool = False,
        timeout: Duration | None = None,
        force: bool = False,
        pull: bool = False,
        app: str | None = None,
        prune: bool = False,
        build: bool = False,
        accept_volumes: Sequence[str] = (),
    ) -> list[Applied]:
        """Apply services and jobs as `zlayerd apply` does; return them in order of needs."""
        return self._loop.run(
            self._inner.apply(
                *paths,
                vars=vars,
                var_files=var_files,
                message=message,
                dry_run=dry_run,
                wait=wait,
                timeout=timeout,
                force=force,
                pull=pull,
                app=app,
                prune=prune,
                build=build,
                accept_volumes=accept_volumes,
            )
        )

    def nodes(self, selector: str = "", *, stale: bool = False) -> list[Node]:
        """Return the nodes, sorted by id."""
        return self._loop.run(self._inner.nodes(selector, stale=stale))

    def node(self, node_id: int | str) -> Node:
        """Return one node."""
        return self._loop.run(self._inner.node(node_id))

    def watch_nodes(
        self, selector: str = ""
    ) -> tuple[list[Node], ClosableIterator[NodeEvent | EventsCompacted]]:
        """Return the current nodes and a stream of their subsequent events, without a gap."""
        now, later = self._loop.run(self._inner.watch_nodes(selector))
        return now, self._loop.each(later)

    def events(
        self, after: int = 0, *, follow: bool = False, all_projects: bool = False
    ) -> ClosableIterator[Event]:
        """Yield the events above the revision `after`; with `follow`, also new ones."""
        return self._loop.each(self._inner.events(after, follow=follow, all_projects=all_projects))

    def health(self, *, all_projects: bool = False) -> ClusterHealth:
        """Return the cluster's health, and what needs attention, as `zlayerd status` shows it."""
        return self._loop.run(self._inner.health(all_projects=all_projects))

    def cordon(self, node_id: int | str) -> None:
        """Stop placing new replicas on a node; its current replicas keep running."""
        self._loop.run(self._inner.cordon(node_id))

    def uncordon(self, node_id: int | str) -> None:
        """Allow new replicas on a node again. Raises as `cordon`."""
        self._loop.run(self._inner.uncordon(node_id))

    def drain(
        self,
        node_id: int | str,
        *,
        force: bool = False,
        reason: str = "",
        detach: bool = False,
        timeout: Duration | None = None,
        move_volumes: bool = False,
        keep_serving: bool = True,
    ) -> None:
        """Move a node's replicas to other nodes, and wait until none is left."""
        self._loop.run(
            self._inner.drain(
                node_id,
                force=force,
                reason=reason,
                detach=detach,
                timeout=timeout,
                move_volumes=move_volumes,
                keep_serving=keep_serving,
            )
        )

    def preview_drain(
        self, *nodes: int | str, force: bool = False, keep_serving: bool = True
    ) -> Sequence[StrandedReplica]:
        """Return the replicas that a drain could not move to another node. Nothing is changed."""
        return self._loop.run(
            self._inner.preview_drain(*nodes, force=force, keep_serving=keep_serving)
        )

    def undrain(self, node_id: int | str) -> None:
        """Stop draining a node, and allow new replicas on it again. Raises as `cordon`."""
        self._loop.run(self._inner.undrain(node_id))

    def label(
        self,
        node_id: int | str,
        labels: Mapping[str, str] | None = None,
        *,
        unset: Iterable[str] = (),
    ) -> None:
        """Set labels on a node, and remove the labels whose keys are in `unset`."""
        self._loop.run(self._inner.label(node_id, labels, unset=unset))

    def rename(self, node_id: int | str, name: str) -> None:
        """Change the name of a worker or a client. Names need not be unique."""
        self._loop.run(self._inner.rename(node_id, name))

    def choose_machine(self, node_id: int | str, machine: Literal["current", "refused"]) -> None:
        """Choose between two machines that have claimed one node, such as clones."""
        self._loop.run(self._inner.choose_machine(node_id, machine))

    def exec(
        self,
        target: str,
        command: Sequence[str],
        *,
        input: bytes | str = b"",
        timeout: Duration | None = None,
        user: str | None = None,
    ) -> ExecResult:
        """Run a command in a replica, with its account, folder and variables."""
        return self._loop.run(
            self._inner.exec(target, command, input=input, timeout=timeout, user=user)
        )

    def cp(
        self,
        source: str | os.PathLike[str],
        destination: str | os.PathLike[str],
        *,
        exclude: Sequence[str] = (),
        run: int | None = None,
    ) -> None:
        """Copy a file or folder to or from a replica, as `cp -r` does. Raises as `exec`."""
        self._loop.run(self._inner.cp(source, destination, exclude=exclude, run=run))

    def port_forward(self, target: str, port: str | int, local: int = 0) -> PortForward:
        """Make a port of a replica reachable on 127.0.0.1. Raises as `exec`."""
        return self._loop.run(self._inner.port_forward(target, port, local))

    def queue(
        self, *, owner: str | None = None, waiting: bool = False, all_projects: bool = False
    ) -> list[QueueEntry]:
        """Return what runs and what waits, in the scheduler's order."""
        return self._loop.run(
            self._inner.queue(owner=owner, waiting=waiting, all_projects=all_projects)
        )

    def usage_report(
        self, since: Duration = 7 * 86400, *, all_projects: bool = False
    ) -> list[OwnerUsage]:
        """Return the CPU, memory and device time that was reserved, as `zlayerd usage` does."""
        return self._loop.run(self._inner.usage_report(since, all_projects=all_projects))

    def top(self, *names: str, all_projects: bool = False) -> list[Usage]:
        """Return what replicas and tasks use now, as `zlayerd top` does."""
        return self._loop.run(self._inner.top(*names, all_projects=all_projects))

"""`Connection`: the methods that a server's `Cluster` and a remote connection share."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Literal, SupportsIndex, cast

from zlayer_native._public import public
from zlayer_native.errors import (
    DrainTimeout,
    ExecTimeout,
    LimitReached,
    ZLayerError,
)
from zlayer_native.library.values.kv import KV
from zlayer_native.model.scalars.arguments import (
    Duration,
    checked_text,
    optional_seconds,
    wrong_type,
)
from zlayer_native.system.log import get_logger
from zlayer_native.system.process_bound import ProcessBound
lazy from zlayer_native.client.apply.applying import apply_all
lazy from zlayer_native.client.apply.building import build_images
lazy from zlayer_native.client.apply.left_over import left_over
lazy from zlayer_native.client.apply.parts import ApplyOptions, read_application_parts
lazy from zlayer_native.client.apply.pulling import pull_again
lazy from zlayer_native.client.apply.releasing import release
lazy from zlayer_native.client.connection.applications import ClusterApps
lazy from zlayer_native.client.connection.cluster_backend import ClusterBackend
lazy from zlayer_native.client.connection.jobs import ClusterJobs
lazy from zlayer_native.client.connection.secrets import ClusterSecrets
lazy from zlayer_native.client.connection.selectors import NodeSelector
lazy from zlayer_native.client.connection.services import ClusterServices, wait_for_version
lazy from zlayer_native.client.connection.volumes import ClusterVolumes, move_all
lazy from zlayer_native.client.following.waits import Late, busy_nodes, first
lazy from zlayer_native.client.generated import documents
lazy from zlayer_native.client.inside import targets
lazy from zlayer_native.client.inside.commands import Command, exec_request, inputs_of
lazy from zlayer_native.client.inside.copying import copy
lazy from zlayer_native.client.inside.ports import PortForward, forward
lazy from zlayer_native.library.discovery.events import Event, EventsCompacted, NodeEvent
lazy from zlayer_native.library.discovery.events import follow as follow_nodes
lazy from zlayer_native.model.applications.remarks import remarks
lazy from zlayer_native.model.applications.sources import Sources
lazy from zlayer_native.model.jobs.queue import merge_pages, page_windows
lazy from zlayer_native.model.views.applied import Applied
lazy from zlayer_native.model.views.health import ClusterHealth
lazy from zlayer_native.model.views.nodes import ExecResult, Node, StrandedReplica, Usage
lazy from zlayer_native.model.views.queue import OwnerUsage, QueueEntry
lazy from zlayer_native.model.views.replica import known_fields
lazy from zlayer_native.system.threads import in_thread

_PAGE = 1000
#: Bytes of a command's output that `exec` keeps in memory.
_OUTPUT_BYTES_MAX = 256 << 20


@public
class Connection(ProcessBound):
    """What `Cluster` and `connect` share. Belongs to one event loop.

    A node is given by its id, or by its name if no other node has that.

    Attributes:
        values: the replicated key-value store.
        services: the cluster's services.
        jobs: the cluster's jobs.
        apps: the applications, which are services and jobs that are released together.
        secrets: the secrets of services and jobs.
        volumes: the named volumes of services.
    """

    values: KV
    _backend: ClusterBackend

    # Each part is made at its first use, so that a program loads only the code that it calls.

    @cached_property
    def services(self) -> ClusterServices:
        """The cluster's services."""
        return ClusterServices(self._backend)

    @cached_property
    def jobs(self) -> ClusterJobs:
        """The cluster's jobs."""
        return ClusterJobs(self._backend)

    @cached_property
    def apps(self) -> ClusterApps:
        """The applications."""
        return ClusterApps(self._backend)

    @cached_property
    def secrets(self) -> ClusterSecrets:
        """The secrets of services and jobs."""
        return ClusterSecrets(self._backend)

    @cached_property
    def volumes(self) -> ClusterVolumes:
        """The named volumes of services."""
        return ClusterVolumes(self._backend)

    def _backend_for(self, all_projects: bool) -> ClusterBackend:
        return self._backend.everywhere() if all_projects else self._backend

    async def apply(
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
        """Apply services and jobs as `zlayerd apply` does; return them in order of needs.

        Args:
            paths: files, or folders of them.
            vars: values of the files' `vars`; they win over `var_files`.
            var_files: YAML or JSON files with such values.
            message: one line that new versions record, beside the git commit.
            dry_run: change nothing; each result has a `diff`.
            wait: wait until services are ready and jobs have succeeded. Then it raises as
                `services.wait` and `jobs.wait` do.
            timeout: limit of each of those waits; None waits indefinitely.
            force: let a changed job cancel queued runs of other owners.
            pull: look up the tags of images, also those with `pull: once`.
            app: make them a release of this application: if one service fails, all return. `wait`
                then raises as `apps.wait` does.
            prune: with `app`, remove what has left the files once the release has succeeded.
            build: first build and push each `image_build`, with Podman or Docker. Their output is
                logged.
            accept_volumes: names of volumes that may start empty after a rename, or get the data
                of another service.

        Raises:
            ConfigError: with a line for each problem; nothing was changed.
            ZLayerError: a build or a push has failed; nothing was changed.
        """
        timeout = optional_seconds(timeout, "timeout")
        if not paths or isinstance(var_files, str) or (dry_run and wait):
            raise TypeError("apply takes paths, a list as var_files, and either dry_run or wait")
        if prune and app is None:
            raise TypeError("prune needs app, which says what belongs together")
        files, of_vars = [os.fspath(one) for one in paths], [os.fspath(one) for one in var_files]
        sources = await in_thread(lambda: Sources(files, vars or {}, of_vars))
        parts = await in_thread(lambda: read_application_parts(sources, message))
        if pull:
            pull_again(parts)
        if build:
            show = get_logger("zlayer_native.cluster.services").info
            await in_thread(lambda: build_images(parts, show, dry_run=dry_run))
        how = ApplyOptions(
            dry_run=dry_run, force=force, accept_volumes=accept_volumes, converges=True
        )
        begun = None
        with self._backend.advising():
            if app is None:
                warnings = await left_over(self._backend, files, parts, accept_volumes)
                done = [one.applied async for one in apply_all(self._backend, parts, how)]
            else:
                released = await release(self._backend, app, parts, how, prune=prune)
                done, begun = released.applied_with_warnings(), released.answer
                warnings = remarks(begun, dry_run=dry_run)
        for warning in warnings:
            get_logger("zlayer_native.cluster.services").warning(warning)
        if wait and begun:
            await self.apps.wait(begun["name"], begun["release"], timeout)
        for one in done if wait else ():
            if one.kind == "service":
                await wait_for_version(self._backend, one.name, one.version, timeout, "apply")
            elif one.run is not None:
                await self.jobs.wait(one, timeout)
        return done

    async def nodes(self, selector: str = "", *, stale: bool = False) -> list[Node]:
        """Return the nodes, sorted by id.

        Args:
            selector: such as `gpu=a100,zone in (eu-1,eu-2),!spot`; empty selects all.
            stale: return one server's local view immediately, without waiting for all
                acknowledged writes.

        Raises:
            ConfigError: the selector is not valid.
            NoLeader: there is no leader, and `stale` is not set.
        """
        return (await NodeSelector(self._backend, selector).read(stale=stale))[0]

    async def node(self, node_id: int | str) -> Node:
        """Return one node.

        Raises:
            NodeNotFound: there is no such node.
            Refused: several nodes have that name.
        """
        return Node.of(await self._backend.node(await self._id_of(node_id)))

    async def _id_of(self, wanted: int | str, or_client: bool = False) -> int:
        if not isinstance(wanted, str):
            if isinstance(wanted, bool) or not isinstance(wanted, SupportsIndex):
                raise wrong_type("node_id", "the id or the name of a node", wanted)
            return int(wanted)
        if wanted.isascii() and wanted.isdigit():
            return int(wanted)
        return await self._backend.find_node(wanted, or_client=or_client)

    async def watch_nodes(
        self, selector: str = ""
    ) -> tuple[list[Node], AsyncIterator[NodeEvent | EventsCompacted]]:
        """Return the current nodes and a stream of their subsequent events, without a gap.

        A reader that is too slow gets one `EventsCompacted` in place of the events that were
        dropped, and should list the nodes again. Raises as `nodes`.
        """
        chosen = NodeSelector(self._backend, selector)
        nodes, revision = await chosen.read(stale=False)
        parts, ids = self._backend.event_news(revision), [node.id for node in nodes]
        return nodes, follow_nodes(parts, chosen.selects, ids)

    async def events(
        self, after: int = 0, *, follow: bool = False, all_projects: bool = False
    ) -> AsyncIterator[Event]:
        """Yield the events above the revision `after`; with `follow`, also new ones.

        Without a project, or with `all_projects`, it covers all that the caller may see.
        """
        while items := (await self._backend_for(all_projects).events(after, _PAGE))["items"]:
            for item in items:
                yield Event(**known_fields(Event, item))
            after = items[-1]["revision"]
        if follow:
            async with contextlib.aclosing(
                self._backend_for(all_projects).event_news(after)
            ) as parts:
                async for part in parts:
                    for streamed in part["items"]:
                        yield Event(**known_fields(Event, streamed))

    async def health(self, *, all_projects: bool = False) -> ClusterHealth:
        """Return the cluster's health, and what needs attention, as `zlayerd status` shows it.

        The leader gives the verdict. Without one it is `down`, after up to three seconds. With a
        project, only its services and jobs count, unless `all_projects` is set.

        Raises:
            Closed: the cluster was closed.
        """
        return ClusterHealth.of(await self._backend_for(all_projects).health())

    async def cordon(self, node_id: int | str) -> None:
        """Stop placing new replicas on a node; its current replicas keep running.

        Raises:
            NodeNotFound: there is no such node.
            NoLeader: there is no leader.
            OutcomeUnknown: the change may have been made.
        """
        await self._backend.change_node(await self._id_of(node_id), "cordon", cordoned=True)

    async def uncordon(self, node_id: int | str) -> None:
        """Allow new replicas on a node again. Raises as `cordon`."""
        await self._backend.change_node(await self._id_of(node_id), "cordon", cordoned=False)

    async def drain(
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
        """Move a node's replicas to other nodes, and wait until none is left.

        Nothing new is placed there until `undrain`. A replica that has no other place keeps
        serving, and the drain waits for it. Cancelling stops waiting; the drain continues. Also
        raises the errors of `cordon`.

        Args:
            node_id: id or name of the node.
            force: stop all replicas at once, without waiting for replacements.
            reason: a note for operators, stored with the node.
            detach: do not wait.
            timeout: longest wait; None waits indefinitely.
            move_volumes: first move its named volumes, of all projects, as `volumes.move` does.
                The first error is raised once all have been tried.
            keep_serving: with False, a singleton, a pinned replica or a single `stop_first` one
                stops even if it has no other place. Each is logged as a warning.

        Raises:
            RolloutFailed: with `move_volumes`, a replica fails on its new node.
            DrainTimeout: replicas were left after `timeout`; the drain continues.
        """
        timeout = optional_seconds(timeout, "timeout")
        node_id = await self._id_of(node_id)
        await self._warn_of_outages("a replica will be down", node_id, force, keep_serving)
        options = {"force": force, "reason": reason, "keep_serving": keep_serving and not force}
        await self._backend.change_node(node_id, "drain", draining=True, **options)
        if move_volumes:
            await move_all(self._backend, node_id)
        if detach:
            return
        try:
            await first(busy_nodes(self._backend, [node_id], timeout), lambda busy: not busy)
        except Late as late:
            name, left, why = str(node_id), 0, late.trouble
            if nodes := cast("list[documents.Node] | None", late.found):
                name, left = nodes[0]["name"], nodes[0]["replicas"]
                why = f"{left} replicas are left; see `services.list()` and `jobs.list()`"
            told = f"node {name} was not drained within {timeout:g} s; the drain continues: {why}"
            raise DrainTimeout(told, replicas=left) from None
        await self._warn_of_outages("a replica is down", node_id, force, keep_serving)

    async def preview_drain(
        self, *nodes: int | str, force: bool = False, keep_serving: bool = True
    ) -> Sequence[StrandedReplica]:
        """Return the replicas that a drain could not move to another node. Nothing is changed.

        At most 1,000 are listed, beginning with those that will be down. After a drain, these are
        the ones that it has left down. Raises as `cordon`.

        Args:
            *nodes: ids or names of the nodes that are drained together.
            force: as in `drain`.
            keep_serving: as in `drain`.
        """
        ids = [await self._id_of(node) for node in nodes]
        preview = await self._backend.preview_drain(
            nodes=ids, force=force, keep_serving=keep_serving and not force
        )
        return [StrandedReplica(**known_fields(StrandedReplica, item)) for item in preview["items"]]

    async def _warn_of_outages(
        self, message: str, node_id: int, force: bool, keep_serving: bool
    ) -> None:
        with contextlib.suppress(ZLayerError):  # The drain itself reports what is wrong.
            for replica in await self.preview_drain(
                node_id, force=force, keep_serving=keep_serving
            ):
                if replica.down:
                    get_logger("zlayer_native.cluster.services").warning(
                        message, service=replica.service, slot=replica.slot, why=replica.text
                    )

    async def undrain(self, node_id: int | str) -> None:
        """Stop draining a node, and allow new replicas on it again. Raises as `cordon`."""
        await self._backend.change_node(await self._id_of(node_id), "drain", draining=False)

    async def label(
        self,
        node_id: int | str,
        labels: Mapping[str, str] | None = None,
        *,
        unset: Iterable[str] = (),
    ) -> None:
        """Set labels on a node, and remove the labels whose keys are in `unset`.

        Running replicas stay, except those of `per_node` services that no longer match. Raises as
        `cordon`, and `InvalidRequest` for an invalid label.
        """
        await self._backend.change_node(
            await self._id_of(node_id), "label", set=dict(labels or {}), unset=[*unset]
        )

    async def rename(self, node_id: int | str, name: str) -> None:
        """Change the name of a worker or a client. Names need not be unique.

        The node of a server is named in its configuration. Raises as `cordon`, and `InvalidRequest`
        for an invalid name.
        """
        await self._backend.change_node(await self._id_of(node_id, True), "rename", name=name)

    async def choose_machine(
        self, node_id: int | str, machine: Literal["current", "refused"]
    ) -> None:
        """Choose between two machines that have claimed one node, such as clones.

        `current` keeps the machine that is the node now. `refused` stops its worker and replicas,
        and admits the other one. Raises as `cordon`, and `InvalidRequest` if there is no other.
        """
        await self._backend.change_node(
            await self._id_of(node_id), "choose_machine", machine=machine
        )

    async def exec(
        self,
        target: str,
        command: Sequence[str],
        *,
        input: bytes | str = b"",
        timeout: Duration | None = None,
        user: str | None = None,
    ) -> ExecResult:
        """Run a command in a replica, with its account, folder and variables.

        Cancelling stops the command.

        Args:
            target: a service or job, or one of its replicas or tasks, such as `web.3`.
            command: the program and its arguments.
            input: its standard input; text is sent as UTF-8.
            timeout: longest wait; None waits indefinitely.
            user: another account, if the replica could declare it as `user`; in an image also
                `USER:GROUP`.

        Raises:
            ExecTimeout: the timeout expired. It has the output so far.
            ServiceNotFound: no service or job has that name.
            Refused: the replica is not running, or its worker does not allow this.
            LimitReached: the command wrote more than 256 MiB, and was stopped.
            Unreachable: the worker or the server went away.
        """
        timeout = optional_seconds(timeout, "timeout")
        if isinstance(command, str) or not command:
            raise TypeError(f'command: expected a list such as ["ls", "-l"], got {command!r}')
        given = input.encode() if isinstance(input, str) else input
        written = {1: bytearray(), 2: bytearray()}
        backend, (own,) = self._backend.locate(checked_text(target, "target"))
        try:
            async with asyncio.timeout(timeout), contextlib.AsyncExitStack() as stack:
                stack.enter_context(backend.advising())
                found = await targets.find(backend, own)
                stream = stack.enter_context(await found.open(backend, "exec"))
                run = Command(stream, exec_request([*map(str, command)], user), inputs_of([given]))
                async for fd, data in await stack.enter_async_context(
                    contextlib.aclosing(run.output())
                ):
                    written[fd] += data
                    if len(written[fd]) > _OUTPUT_BYTES_MAX:
                        why = f"{found.label}: more than 256 MiB of output: use a file and `cp`"
                        raise LimitReached(why, code="limit_reached")
        except TimeoutError:
            why = f"{target}: {command[0]} did not end within {timeout:g} s, and is being stopped"
            raise ExecTimeout(why, stdout=bytes(written[1]), stderr=bytes(written[2])) from None
        return ExecResult(run.code, bytes(written[1]), bytes(written[2]))

    async def cp(
        self,
        source: str | os.PathLike[str],
        destination: str | os.PathLike[str],
        *,
        exclude: Sequence[str] = (),
        run: int | None = None,
    ) -> None:
        """Copy a file or folder to or from a replica, as `cp -r` does. Raises as `exec`.

        The source may be a task that has ended. If something has to be left out, such as a link
        that leads outside, the rest is copied, and `Refused` with the code `incomplete` names it.

        Args:
            source: a local path, or text such as `web.0:report.csv`.
            destination: the other of the two. A path object is always local.
            exclude: names or patterns within a folder that are not copied, such as `*.log`.
            run: number of the run of a task that is the source; by default the newest.
        """
        ends = _copy_argument(source), _copy_argument(destination)
        with self._backend.advising():
            await copy(self._backend, *ends, exclude=exclude, run=run)

    async def port_forward(self, target: str, port: str | int, local: int = 0) -> PortForward:
        """Make a port of a replica reachable on 127.0.0.1. Raises as `exec`.

        Args:
            target: as for `exec`.
            port: name or number of a port that the replica declares.
            local: the local port; by default a free one.
        """
        backend, (own,) = self._backend.locate(checked_text(target, "target"))
        with backend.advising():
            return await forward(backend, own, str(port), local)

    async def queue(
        self, *, owner: str | None = None, waiting: bool = False, all_projects: bool = False
    ) -> list[QueueEntry]:
        """Return what runs and what waits, in the scheduler's order.

        Without a project, it covers all that the caller may see.

        Args:
            owner: only the work of the token with this name.
            waiting: only work that waits.
            all_projects: ignore a chosen project.
        """
        pages: list[documents.QueueView] = []
        backend = self._backend_for(all_projects)
        for window in page_windows(pages, None):
            page = await backend.queue(owner=owner or None, waiting=waiting, **window)
            pages.append(page)
        return [*map(QueueEntry.of, cast("documents.QueueView", merge_pages(pages))["items"])]

    async def usage_report(
        self, since: Duration = 7 * 86_400, *, all_projects: bool = False
    ) -> list[OwnerUsage]:
        """Return the CPU, memory and device time that was reserved, as `zlayerd usage` does.

        Args:
            since: how far to look back. The start is rounded down to the hour, and beyond two
                days to the day in UTC.
            all_projects: ignore a chosen project.
        """
        age = optional_seconds(since, "since")
        since_ms = 0 if age is None else int(max(0, await self._backend.now() - age) * 1000)
        report = await self._backend_for(all_projects).accounting(since_ms)
        return [
            OwnerUsage(**known_fields(OwnerUsage, {**report, **one})) for one in report["items"]
        ]

    async def top(self, *names: str, all_projects: bool = False) -> list[Usage]:
        """Return what replicas and tasks use now, as `zlayerd top` does.

        It covers those of the named services and jobs, or without names all of the project.
        `all_projects`, in place of names, covers all projects that the caller may see.
        """
        if names and all_projects:
            raise TypeError("expected either names or all_projects")
        backend, own = self._backend.locate(*names)
        found = await backend.usage(own, all_projects=all_projects)
        return [Usage(**known_fields(Usage, one)) for one in found]


def _copy_argument(path: str | os.PathLike[str]) -> str:
    return path if isinstance(path, str) else str(Path(path).absolute())

"""The applications of a cluster."""

from collections.abc import AsyncIterator, Sequence
from typing import cast

from zlayer_native._public import public
from zlayer_native.client.connection.cluster_backend import ClusterBackend
from zlayer_native.client.connection.service_output import OutputLine, read_application_lines
from zlayer_native.client.following.applications import (
    application_states,
    ended_release,
    failure_of,
    remaining_parts,
)
from zlayer_native.client.following.waits import Late, first
from zlayer_native.errors import RolloutFailed, RolloutTimeout
from zlayer_native.model.scalars.arguments import Duration, optional_seconds, seconds
from zlayer_native.model.views.applications import ApplicationSummary, ApplicationView, Release
from zlayer_native.system.process_bound import ProcessBound
lazy from zlayer_native.client.generated.documents import PartChanged
lazy from zlayer_native.model.generated import applications


@public
class ClusterApps(ProcessBound):
    """The applications of a cluster. `apply(..., app=NAME)` creates one, and makes its releases.

    Every method raises `NoLeader` while there is no leader, and `ApplicationNotFound` for an
    unknown name. A change raises `OutcomeUnknown` when it may have been made.
    """

    def __init__(self, core: ClusterBackend) -> None:
        self._backend = core

    def _describe(self) -> str:
        return self._backend.state

    async def list(self, *, all_projects: bool = False) -> Sequence[ApplicationSummary]:
        """Return the project's applications, sorted by name.

        Args:
            all_projects: those of all projects that the caller may see. Outside `default`, their
                names are then `PROJECT..NAME`.
        """
        page = await self._backend.applications.listing(all_projects=all_projects)
        return [*map(ApplicationSummary.of, page["items"])]

    async def status(self, name: str) -> ApplicationView:
        """Return an application with its releases, and its services and jobs."""
        backend, (local_name,) = self._backend.locate(name)
        return ApplicationView.of({**await backend.applications.show(local_name), "name": name})

    def logs(
        self,
        name: str,
        *,
        follow: bool = False,
        since: Duration | None = None,
        tail: int | None = None,
    ) -> AsyncIterator[OutputLine]:
        """Yield the output of its services, and of the newest run of each of its jobs.

        One that can't be read gives a line of the stream `missing`, and the others go on.

        Args:
            name: the application.
            follow: keep streaming, though not from services or runs that are added later.
            since: only output newer than this; seconds, or text such as `10m`.
            tail: of what was written so far, only so many last lines of each replica or lane.
        """
        age = None if since is None else seconds(since, "since")
        backend, (local_name,) = self._backend.locate(name)
        return read_application_lines(backend, local_name, follow=follow, tail=tail, age=age)

    async def wait(
        self, name: str, release: int | None = None, timeout: Duration | None = None
    ) -> Release:
        """Wait until a release, by default the newest, has succeeded and has pruned.

        Raises:
            RolloutFailed: it was superseded, or it failed and its services have returned.
            RolloutTimeout: it has not ended after `timeout`; it goes on.
        """
        timeout = optional_seconds(timeout, "timeout")
        backend, (local_name,) = self._backend.locate(name)
        states = application_states(backend, backend.applications, local_name, timeout)
        ended = None

        def has_ended(application: applications.ApplicationView) -> bool:
            nonlocal ended, release
            release = release or ApplicationSummary.of(application).release.number
            return (ended := ended_release(application, release)) is not None

        try:
            await first(states, has_ended)
        except LookupError as error:
            raise RolloutFailed(str(error)) from None
        except Late as late:
            found = cast("applications.ApplicationView | None", late.found)
            reason = found["verdict"]["reason"] if found else late.trouble
            raise RolloutTimeout(f"{name}: not done after {timeout:g} s: {reason}") from None
        assert ended is not None  # noqa: S101 - for the type checker
        if failure := failure_of(name, ended):
            raise RolloutFailed(failure, phase="rolled_back" if ended["returned_to"] else "held")
        return Release.of(ended)

    async def rollback(
        self,
        name: str,
        to: int | None = None,
        *,
        wait: bool = False,
        timeout: Duration | None = None,
        force: bool = False,
    ) -> int:
        """Make a release with the declarations of an earlier one, and return its number.

        Services get today's secrets. No job runs, and nothing is undone in a volume.

        Args:
            name: the application.
            to: by default the last release that succeeded, and differs from the present one.
            wait: wait for the release, and raise as `wait` does.
            timeout: limit of that wait; None waits indefinitely.
            force: also cancel queued runs of other owners.

        Raises:
            InvalidRequest: there is no such release, or it can't run any more.
            ArtifactError: one of its artifacts is gone.
        """
        timeout = optional_seconds(timeout, "timeout")
        backend, (local_name,) = self._backend.locate(name)
        changed = await backend.applications.roll_back(local_name, to, force=force)
        number = cast("int", changed["release"])  # It is None only after a removal.
        if wait:
            await self.wait(name, number, timeout)
        return number

    async def remove(
        self, name: str, *, wait: bool = False, timeout: Duration | None = None, force: bool = False
    ) -> Sequence[str]:
        """Remove an application with its services and jobs, and return their names.

        Volumes and secrets stay.

        Args:
            name: the application.
            wait: wait until all have stopped.
            timeout: limit of that wait, after which it raises `RolloutTimeout`.
            force: also end or delete runs of other owners.
        """
        timeout = optional_seconds(timeout, "timeout")
        backend, (local_name,) = self._backend.locate(name)
        parts = (await backend.applications.remove(local_name, force=force))["parts"]
        if wait:
            try:
                await first(
                    remaining_parts(backend, parts, timeout), lambda remaining: not remaining
                )
            except Late as late:
                left = cast("list[PartChanged] | None", late.found)
                remaining = ", ".join(part["name"] for part in left or ()) or late.trouble
                raise RolloutTimeout(
                    f"{name}: not removed after {timeout:g} s: {remaining}"
                ) from None
        return [part["name"] for part in parts]

"""Operations on applications."""

from collections.abc import Sequence
from dataclasses import dataclass

from zlayer_native.api.operations.images import keep_digests, pin_image
from zlayer_native.api.operations.services import NO_MEMBER, Member
from zlayer_native.errors import InvalidRequest, ZLayerError
from zlayer_native.model.applications.submission import Submission
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_to_spec
from zlayer_native.model.scalars.projects import DEFAULT
from zlayer_native.model.services import Service, to_spec
from zlayer_native.model.services.refusals import check_refusals
from zlayer_native.system.supervision import all_of
lazy from zlayer_native._bridge.server import Server
lazy from zlayer_native.model.generated.applications import (
    ApplicationChanged,
    ApplicationRequest,
    ApplicationsPage,
    ApplicationVerb,
    ApplicationView,
    PartDeclaration,
    SourcesPage,
)
lazy from zlayer_native.model.generated.spec import Spec, VersionNote
lazy from zlayer_native.model.workload.workload import Workload


def _declaration(declared: Workload) -> PartDeclaration:
    if isinstance(declared, Service):
        return {"name": declared.name, "replicas": declared.replicas, "spec": to_spec(declared)}
    if isinstance(declared, Job):
        return {"name": declared.name, "replicas": None, "spec": job_to_spec(declared)}
    raise InvalidRequest(f"{declared.name} is no service or job", code="invalid")


@dataclass(frozen=True)
class ApplicationOperations:
    """An `ApplicationBackend` that acts on behalf of `actor`, within the scope of `core`."""

    core: "(Server)"
    actor: str
    member: Member = NO_MEMBER

    async def listing(self, *, all_projects: bool = False) -> ApplicationsPage:
        """Return the applications. A core within a project has only those of that project."""
        project = None if all_projects else DEFAULT
        return await self.core.admin_request({"applications": {"project": project}})

    async def show(self, name: str) -> ApplicationView:
        """Return an application with its releases and members."""
        return await self.core.admin_request({"application": {"name": name}})

    async def release(
        self,
        name: str,
        declared: Sequence[Workload],
        note: VersionNote,
        *,
        prune: bool = False,
        force: bool = False,
        dry_run: bool = False,
        submission: Submission | None = None,
    ) -> ApplicationChanged:
        """Create a release of services and jobs, which must be in dependency order."""
        submission = submission or Submission(is_dry_run=dry_run)
        declarations = [*map(_declaration, declared)]
        await all_of(
            *(
                self._prepare(workload, declaration["spec"], submission)
                for workload, declaration in zip(declared, declarations, strict=True)
            )
        )
        verb: ApplicationVerb = {
            "release": {"declarations": declarations, "note": note, "prune": prune}
        }
        return await self._change(name, verb, force, dry_run, submission)

    async def roll_back(
        self, name: str, to: int | None, *, force: bool = False
    ) -> ApplicationChanged:
        """Make a release with the declarations of the release `to`, or of the one before."""
        return await self._change(name, {"roll_back": {"to": to}}, force)

    async def remove(self, name: str, *, force: bool = False) -> ApplicationChanged:
        """Remove an application with its services and jobs."""
        return await self._change(name, "remove", force)

    async def sources(self, folder: str) -> SourcesPage:
        """Return the services and jobs that were applied from the files of a folder."""
        await self.core.read_barrier()
        return await self.core.admin_request({"sources": {"folder": folder}})

    async def _prepare(self, declared: Workload, spec: Spec, submission: Submission) -> None:
        """Check a workload, and pin its image. Errors are prefixed with the workload's name."""
        try:
            check_refusals(declared)
            await keep_digests(self.core, declared, spec)
            await pin_image(self.core, spec, self.actor, submission)
        except ZLayerError as error:
            error.args = (f"{declared.name}: {error}", *error.args[1:])
            raise

    async def _change(
        self,
        name: str,
        verb: ApplicationVerb,
        force: bool,
        dry_run: bool = False,
        submission: Submission | None = None,
    ) -> ApplicationChanged:
        request: ApplicationRequest = {
            "name": name,
            "verb": verb,
            "actor": self.actor,
            "user": self.member.user,
            "is_admin": self.member.is_admin,
            "force": force,
            "dry_run": dry_run,
            "submission": submission.for_core() if submission else None,
        }
        return await self.core.admin_request({"change_application": request})

"""Operations on services."""

from dataclasses import dataclass
from typing import NamedTuple, cast

from zlayer_native._bridge.calls import Administers
from zlayer_native.api.operations.account_notes import account_notes
from zlayer_native.api.operations.images import keep_digests, pin_image
from zlayer_native.model.applications.submission import Submission
from zlayer_native.model.generated.services import Change, ServiceChanged, Verb
from zlayer_native.model.generated.spec import Spec, VersionNote
from zlayer_native.model.services import Service, to_spec
from zlayer_native.model.services.advice import advise
from zlayer_native.model.services.refusals import check_refusals
lazy from zlayer_native._bridge.server import Server


def with_version_note(spec: Spec, note: VersionNote | None) -> Spec:
    """Return `spec` with the version's `note` added. An empty note is not added."""
    return {**spec, "note": note} if note and any(note.values()) else spec


class Member(NamedTuple):
    """The account and the privilege of a caller within a project."""

    #: The account that its services and jobs run as; None for the project's account.
    user: str | None = None
    is_admin: bool = False


#: A caller outside all projects.
NO_MEMBER = Member()


@dataclass(frozen=True)
class ServiceOperations:
    """Changes the service `name` on behalf of `actor`.

    With `dry_run` nothing changes, and the result says what would. With `if_revision` the service
    must have that revision; 0 means that it must not exist. With `force` the change may cancel the
    runs of other owners. `submission` is the apply of a declaration, by default a new one.
    """

    core: Administers
    actor: str
    name: str
    dry_run: bool = False
    if_revision: int | None = None
    force: bool = False
    member: Member = NO_MEMBER
    submission: Submission | None = None

    async def apply(self, service: Service, note: VersionNote | None = None) -> ServiceChanged:
        """Create or update the service; the result's notes include advice on the declaration."""
        check_refusals(service)
        spec = with_version_note(to_spec(service), note)
        await keep_digests(cast("Server", self.core), service, spec)
        result = await self.change({"apply": {"replicas": service.replicas, "spec": spec}})
        notes = [*advise(service), *account_notes(self.core, service, self.member.user)]
        return {**result, "notes": [*result["notes"], *notes]}

    async def scale(self, replicas: int | None, by: int | None = None) -> ServiceChanged:
        """Set the number of replicas. If `replicas` is None, add `by` to the current number."""
        if replicas is not None:
            return await self.change({"scale": {"replicas": replicas}})
        return await self.change({"scale_by": {"by": by or 0}})

    async def roll_back(self, to: int | None) -> ServiceChanged:
        """Return to the version `to`, or to the previous one."""
        return await self.change({"roll_back": {"to": to}})

    async def rebalance(self, max_moves: int) -> ServiceChanged:
        """Move replicas to other nodes where that spreads the service more evenly."""
        return await self.change({"rebalance": {"max_moves": max_moves}})

    async def change(self, verb: Verb) -> ServiceChanged:
        """Make any change, such as `"restart"`."""
        change: Change = {
            "name": self.name,
            "verb": verb,
            "actor": self.actor,
            "dry_run": self.dry_run,
            "if_revision": self.if_revision,
        }
        match verb:
            case {"apply": {"spec": spec}}:
                submission = self.submission or Submission(is_dry_run=self.dry_run)
                await pin_image(cast("Server", self.core), spec, self.actor, submission)
                change["submission"] = submission.for_core()
        if self.force:
            change["force"] = True
        if self.member.user is not None:
            change["user"] = self.member.user
        if self.member.is_admin:
            change["is_admin"] = True
        return await self.core.admin_request({"change_service": change})

"""The declaration of a service or job in the body of a request."""

from typing import Any

from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.problem import Problem
from zlayer_native.errors import ConfigError
from zlayer_native.model.generated.spec import VersionNote
from zlayer_native.model.workload.artifact import LOCAL_PATH
from zlayer_native.model.workload.files import check_resolved
from zlayer_native.model.workload.mounts import LOCAL_MOUNTS
from zlayer_native.model.workload.workload import Workload


class NoteParameters(parsing.Parameters):
    """Query parameters with the metadata of a new version, such as its message and commit."""

    #: A description of the change: one line of at most 200 characters.
    message: str = ""
    #: The git commit that the version comes from.
    commit: str = ""
    #: `FOLDER/FILE`, which identifies its file in at most 200 characters: see `/api/v1/sources`.
    source: str = ""
    #: With `dry_run`: check it as a part of a release of this application.
    application: fields.NameOrEmpty = ""
    #: Names of volumes, separated by commas, that may start empty after a rename, or get the data
    #: of another service.
    accept_volumes: str = ""

    def note(self) -> VersionNote:
        """Return the note. Empty fields are omitted, since a leader of 0.6.0 lacks some."""
        note: VersionNote = {"message": self.message, "commit": self.commit}
        if self.source:
            note["source"] = self.source
        if self.accept_volumes:
            note["accept_volumes"] = self.accept_volumes.split(",")
        if self.application:
            if not getattr(self, "dry_run", False):
                reason = (
                    "only in a dry run; POST /api/v1/applications/NAME/releases makes a release"
                )
                raise parsing.invalid_field("application", reason)
            note["application"] = self.application
        return note


def read_workload[W: Workload](model: type[W], name: str, body: dict[str, Any]) -> W:
    """Validate a body in the format of a service or job file; `name` comes from the URL path."""
    is_job = model.noun == "job"
    if "kind" in body and (body["kind"] == "job") != is_job and body["kind"] is not None:
        if is_job:
            raise parsing.invalid_field("kind", "expected job; services are at /api/v1/services")
        raise parsing.invalid_field("kind", "this is a job; jobs are at /api/v1/jobs")
    parsing.check_fields(body, *model.model_fields)
    if body.setdefault("name", name) != name:
        raise parsing.invalid_field("name", f"expected {name}, the name in the URL path")
    try:
        workload = model(**body)
        check_resolved(workload.files)
    except ConfigError as error:
        raise Problem(400, "invalid_request", "; ".join(error.problems) or str(error)) from None
    if workload.artifact is not None and workload.artifact.path is not None:
        raise parsing.invalid_field("artifact", LOCAL_PATH)
    if workload.mounts and workload.artifact is None:
        raise parsing.invalid_field("mounts", LOCAL_MOUNTS)
    if workload.image_build is not None:
        reason = "a server builds no images: push the image, and leave this key out"
        raise parsing.invalid_field("image_build", reason)
    if isinstance(getattr(workload, "each", None), str | tuple):
        reason = (
            "upload the lines with PUT /api/v1/artifacts/SHA256; give {sha256, size}, and count"
        )
        raise parsing.invalid_field("each", reason)
    return workload


class Forcing(parsing.Parameters):
    """The query parameter that allows a change to cancel other owners' runs."""

    #: Also cancel or delete other owners' runs. Not needed in the project `default` or with the
    #: scope admin.
    force: fields.Switch = False

"""Applies services and jobs as one release of an application.

They are checked and uploaded one by one, and then sent in a single request. So a caller that
dies leaves either the whole release or none.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple, cast

from zlayer_native.client.apply import applying
from zlayer_native.client.apply.apply_backend import ApplyBackend
from zlayer_native.client.apply.image_volumes import check_image_renames
from zlayer_native.client.apply.parts import ApplyOptions, Part
from zlayer_native.client.following.read_backend import Changed, code_of
from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.model.applications.limits import PARTS_MAX
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.model.views.applied import Action, Applied
lazy from zlayer_native.client.generated.documents import ApplicationChanged
lazy from zlayer_native.model.generated.spec import VersionNote


class Released(NamedTuple):
    """A release that has started, or the result of its dry run."""

    #: What it does to each part, in the order of their needs.
    applied: list[Applied]
    #: The cluster's response.
    answer: "ApplicationChanged"

    def applied_with_warnings(self) -> list[Applied]:
        """Return `applied`, with the release's warnings about each part added to its notes."""

        def with_warnings(part: Applied) -> Applied:
            prefix = f"warning: {part.name}: "
            warnings = (note for note in self.answer["notes"] if note.startswith(prefix))
            return replace(part, notes=(*part.notes, *warnings))

        return [*map(with_warnings, self.applied)]


async def release(
    backend: ApplyBackend, app: str, given: Sequence[Part], how: ApplyOptions, *, prune: bool
) -> Released:
    """Check parts from files, upload their files, and make them a release of `app`.

    Raises:
        ConfigError: with a line for each problem; nothing was changed.
    """
    if not is_name(app):
        raise ConfigError(f"app: expected {NAME_EXPECTED}")
    if len(given) > PARTS_MAX:
        reason = f"a release has at most {PARTS_MAX} services and jobs, and these are {len(given)}"
        raise ConfigError(f"app: {reason}: make several applications of them")
    # Fail early on a server without applications, with a clear message instead of an unknown key.
    try:
        members = (await backend.applications.show(app))["members"]
    except ZLayerError as error:
        if code_of(error) != "application_not_found":
            raise
    else:
        departed = {member["name"] for member in members} - {part.name for part in given}
        await check_image_renames(backend, departed, given, how.accept_volumes)
    notes = [part.note or {} for part in given]
    commit = next(filter(None, (note.get("commit") for note in notes)), "")
    message = notes[0].get("message", "") if notes else ""
    for part in given:
        part.note = {"message": message, "application": app}
    parts = await applying.prepare_parts(backend, given, how)
    await applying.upload(backend, parts, how)
    release_note: VersionNote = {"message": message, "commit": commit}
    if how.accept_volumes:
        release_note["accept_volumes"] = [*how.accept_volumes]
    answer = await backend.applications.release(
        app,
        [part.workload for part in parts],
        release_note,
        prune=prune,
        force=how.force,
        dry_run=how.dry_run,
        submission=how.submission,
    )
    applied = []
    for part, done in zip(parts, answer["parts"], strict=True):
        own = cast("Changed", {**done, "notes": [*part.planned["notes"], *part.warnings]})
        action = cast("Action", done["action"])  # Only the removal of an application has `removed`.
        # The notes come from each part's dry run, so describe the part as a dry run. Include a diff
        # only if the caller asked for a dry run.
        as_planned = replace(how, dry_run=True, converges=how.dry_run)
        applied.append(await applying.describe_outcome(backend, part, as_planned, action, own))
    return Released(applied, answer)

"""Applications and their releases as a cluster returns them: plain and frozen."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from zlayer_native._public import public
from zlayer_native.model.views.health import Verdict
from zlayer_native.model.views.replica import known_fields


@public
@dataclass(frozen=True)
class Release:
    """One release of an application.

    Attributes:
        number: its number, from 1.
        state: `rolling`, `succeeded`, `failed`, or `superseded` if another began before its end.
        reason: why it failed; otherwise empty.
        returned_to: the release that its services returned to after its failure; otherwise None.
        rollback_of: if it is a rollback, the release that first had its declarations.
        message: a one-line description; may be empty.
        commit: the git commit of its files, with `-dirty` if they differed from it; may be empty.
        owner: name of the token that made it.
        at_ms: when it began, in Unix milliseconds.
        ended_ms: when it ended; None while it rolls out.
        versions: the version of each of its services and jobs, by name.
    """

    number: int
    state: str
    reason: str
    returned_to: int | None
    rollback_of: int | None
    message: str
    commit: str
    owner: str
    at_ms: int
    ended_ms: int | None
    versions: Mapping[str, int]

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> Release:
        """Create an instance from the core's view of a release."""
        versions = {part["name"]: part["version"] for part in view["parts"]}
        return cls(**known_fields(cls, {**view, "versions": versions}))


@public
@dataclass(frozen=True)
class ApplicationMember:
    """A service or job of an application.

    Attributes:
        name: its name within the project.
        kind: `service` or `job`.
        version: the version that it runs or rolls out; None if it was removed.
        standing: `released`; `changed` since the release; `left_over`, if it is no longer in the
            files; or `missing`, if it was removed.
        verdict: its own health.
    """

    name: str
    kind: str
    version: int | None
    standing: str
    verdict: Verdict


@public
@dataclass(frozen=True)
class ApplicationSummary:
    """An application in a list.

    Attributes:
        name: its name.
        verdict: its health, which is no better than its newest release or its worst member.
        release: its newest release.
        current: number of the newest release that has succeeded; None if none has.
        rollback_to: number of the release that a rollback goes to; None if there is none.
    """

    name: str
    verdict: Verdict
    release: Release
    current: int | None
    rollback_to: int | None

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> ApplicationSummary:
        """Create an instance from the core's summary of an application."""
        converted = {"verdict": Verdict.of(view), "release": Release.of(view["release"])}
        return cls(**known_fields(cls, {**view, **converted}))


@public
@dataclass(frozen=True)
class ApplicationView(ApplicationSummary):
    """An application with its history.

    Attributes:
        releases: the kept releases, newest first.
        members: its services and jobs, by name.
    """

    releases: tuple[Release, ...]
    members: tuple[ApplicationMember, ...]

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> ApplicationView:
        """Create an instance from the core's view of an application."""
        members = ({**member, "verdict": Verdict.of(member)} for member in view["members"])
        return cls(
            **vars(ApplicationSummary.of(view)),
            releases=tuple(map(Release.of, view["releases"])),
            members=tuple(
                ApplicationMember(**known_fields(ApplicationMember, member)) for member in members
            ),
        )

"""Projects on the command line: lists of all of them, and names such as `vision/web`."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Annotated, Any, TypedDict, cast

import typer

from zlayer_native.cli import output
from zlayer_native.model.scalars.projects import DEFAULT, typed
lazy from zlayer_native.cli.output.listing import Listing
lazy from zlayer_native.client.http.client import Api
lazy from zlayer_native.client.http.connection import Remote


class _Named(TypedDict):
    name: str


AllProjects = Annotated[
    bool,
    typer.Option(
        "--all-projects", "-A", help="Cover all projects that the token may see, not only one."
    ),
]

#: The completions of arguments that name something in a project.
_IN_PROJECT: set[Callable[..., Any]] = set()


def in_project[Suggests: Callable[..., Any]](suggests: Suggests) -> Suggests:
    """Mark a completion function, so that the arguments that use it accept `PROJECT/NAME`."""
    _IN_PROJECT.add(suggests)
    return suggests


def is_in_project(annotation: Any) -> bool:
    """Whether the argument with this annotation names something in a project."""
    declared = getattr(annotation, "__metadata__", ())
    return any(getattr(item, "autocompletion", None) in _IN_PROJECT for item in declared)


def split_names(remote: Remote, given: Mapping[str, Any]) -> tuple[Remote, dict[str, Any]]:
    """Take the project out of arguments such as `vision/web`, and act in that project.

    Raises:
        typer.BadParameter: they are of several projects, or `--project` names another.
    """
    projects: set[str | None] = set()

    def local(word: str) -> str:
        project, name = typed(word)
        projects.add(project)
        return name

    names = {
        key: [*map(local, value)] if isinstance(value, list) else value and local(value)
        for key, value in given.items()
    }
    if projects <= {None}:
        return remote, names
    if "project" in remote.typed:
        projects = (projects - {None}) | {remote.project}
    if len(projects) > 1:
        listed = " and ".join(sorted(item or "a name without a project" for item in projects))
        raise typer.BadParameter(f"a command acts in one project, but this one names {listed}")
    return replace(remote, project=projects.pop()), names


def note_limit(api: Api, all_projects: bool, *, unless_named: bool = False) -> None:
    """Print a note that the last response covers one project, if the token may see others.

    Args:
        api: the API that gave the answer.
        all_projects: whether `-A` was given.
        unless_named: without a chosen project, the answer covers all of them.
    """
    if api.other_projects and not all_projects and (api.project or not unless_named):
        others = "is 1 other" if api.other_projects == 1 else f"are {api.other_projects} others"
        project = api.project or DEFAULT
        output.note(f"this covers only the project {project}; there {others}: add -A for all")


def across[Item: "_Named"](listing: Listing[Item], api: Api, all_projects: bool) -> Listing[Item]:
    """Adapt a listing: with `-A`, qualify the names; otherwise note that it covers one project."""
    if not all_projects:
        return replace(listing, afterwards=lambda: note_limit(api, all_projects))

    def row(item: Item, wide: bool) -> list[output.Cell]:
        return listing.row(cast("Item", {**item, "name": api.shown(item["name"])}), wide)

    return replace(
        listing,
        row=row,
        empty=listing.empty.replace(" in this project", "").replace(" of this project", ""),
    )

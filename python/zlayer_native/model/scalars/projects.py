"""Names of projects, and qualified names. Mirrors the core's `qualified_name.rs`."""

import re

from zlayer_native.model.scalars.labels import is_name

#: The project that is used when none is named.
DEFAULT = "default"
#: Separates the project from the name; no name contains it.
SEPARATOR = ".."
#: Selects the project for `zlayerd` and `connect`. It is set for replicas outside `default`.
PROJECT_VARIABLE = "ZLAYERD_PROJECT"
#: Response header with the number of other projects, if the token may see any.
OTHER_PROJECTS_HEADER = "zlayer-other-projects"

PROJECT_PATTERN = r"[a-z0-9](?:[-a-z0-9]{0,30}[a-z0-9])?"
PROJECT_EXPECTED = "1 to 32 of a-z, 0-9 and '-', with a letter or digit at both ends"


def is_project_name(text: str) -> bool:
    """Return whether a text may be the name of a project."""
    return re.fullmatch(PROJECT_PATTERN, text) is not None


def qualify(project: str, name: str) -> str:
    """Return a name as the core has it: `PROJECT..NAME`, or `NAME` alone in `default`."""
    return name if project == DEFAULT else f"{project}{SEPARATOR}{name}"


def project_of(qualified: str) -> str:
    """Return the project of a qualified name."""
    project, separator, _ = qualified.partition(SEPARATOR)
    return project if separator else DEFAULT


def local_name(qualified: str) -> str:
    """Return a qualified name without its project."""
    return qualified.split(SEPARATOR, 1)[-1]


def sibling(qualified: str, name: str) -> str:
    """Return the qualified form of a name in the same project as `qualified`."""
    return qualify(project_of(qualified), name)


def shown(qualified: str, reader: str = DEFAULT) -> str:
    """Return a name as shown to a project: `web` in its own project, otherwise `vision/web`."""
    project, name = project_of(qualified), local_name(qualified)
    return name if project == reader else f"{project}/{name}"


def typed(text: str) -> tuple[str | None, str]:
    """Split `vision/web`, or its JSON form `vision..web`, into the project and the name.

    For any other text, the project is None.
    """
    match = re.fullmatch(rf"({PROJECT_PATTERN})(?:/|\.\.)([A-Za-z0-9](?:(?!\.\.)[^/])*)", text)
    return (match[1], match[2]) if match else (None, text)


def is_qualified(text: str) -> bool:
    """Return whether a text is a qualified name in canonical form."""
    project, name = project_of(text), local_name(text)
    return is_project_name(project) and is_name(name) and qualify(project, name) == text

"""Names of projects, and qualified names. Twin of the core's `qualified_name.rs`."""

from __future__ import annotations

import re

#: The project of everything that names none.
DEFAULT = "default"
#: Between the project and the name; no name contains it.
SEPARATOR = ".."
#: Names the project for `zlayerd` and `connect`. Replicas outside `default` have it.
PROJECT_VARIABLE = "ZLAYERD_PROJECT"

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
    project, found, _ = qualified.partition(SEPARATOR)
    return project if found else DEFAULT


def local_name(qualified: str) -> str:
    """Return a qualified name without its project."""
    return qualified.split(SEPARATOR, 1)[-1]


def sibling(qualified: str, name: str) -> str:
    """Return the qualified form of a name in the same project as `qualified`."""
    return qualify(project_of(qualified), name)


def localized(project: str, message: str) -> str:
    """Return a message with a project's names in their local form, except within paths."""
    if (prefix := project + SEPARATOR) not in message:
        return message
    return re.sub(rf"(?<![\w./-]){re.escape(prefix)}(?=[A-Za-z0-9])", "", message)

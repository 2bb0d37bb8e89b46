"""Adds options to the commands in a message, so that they reach the right cluster and project."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping

#: A command in backticks, up to the place for further options.
_COMMAND = r"(?<=`)zlayerd (?:(?:elect|exec|lock|run)\b[^`\n]*?(?= -- [^`\n]*`)|[^`\n]*(?=`))"
#: The commands that contact no server, and so take no connection options.
_LOCAL = (
    r"zlayerd (?:bench|completion|config|context|dev|doctor|init|man|server|setup|systemd|worker"
    r"|import|version|raft recover|raft snapshot (?:inspect|restore))(?: |$)"
)
#: The commands whose names mean something else in each project.
_IN_PROJECT = (
    r"zlayerd (?:app|apply|cp|events|exec|job"
    r"|port-forward|queue|run|secret|service|top|usage|volume)"
    r"(?: |$)"
)
_NAMES_PROJECT = r" (?:--project|--all-projects|--all|-A)(?: |$)"


def with_project(message: str, project: str) -> str:
    """Add `--project` to the suggested commands that act in a project and name none."""

    def complete(found: re.Match[str]) -> str:
        is_open = re.match(_IN_PROJECT, found[0]) and not re.search(_NAMES_PROJECT, found[0])
        return f"{found[0]} --project {shlex.quote(project)}" if is_open else found[0]

    return re.sub(_COMMAND, complete, message)


def without_project(message: str, project: str) -> str:
    """Remove `--project` with this value from the suggested commands that act in a project."""

    def shorten(found: re.Match[str]) -> str:
        is_in_project = re.match(_IN_PROJECT, found[0])
        return found[0].removesuffix(f" --project {project}") if is_in_project else found[0]

    return re.sub(_COMMAND, shorten, message)


def with_connection(message: str, options: Mapping[str, str]) -> str:
    """Add missing options such as `--context` to the suggested commands that contact a server."""

    def complete(found: re.Match[str]) -> str:
        if re.match(_LOCAL, found[0]):
            return found[0]
        words = found[0].split()
        lacking = ((flag, value) for flag, value in options.items() if flag not in words)
        return found[0] + "".join(f" {flag} {shlex.quote(value)}" for flag, value in lacking)

    return re.sub(_COMMAND, complete, message)

"""Adds options to the commands in a message, so that they reach the right cluster and project."""

import re
import shlex
from collections.abc import Mapping

#: A command in backticks, up to the place for further options.
_COMMAND = r"(?<=`)zlayerd (?:(?:elect|exec|lock|run)\b[^`\n]*?(?= -- [^`\n]*`)|[^`\n]*(?=`))"
#: The commands that contact no server, and so take no connection options.
_LOCAL = (
    r"zlayerd (?:bench|completion|config|context|dev|doctor|init|man|server|setup|systemd|worker"
    r"|explain|import|new|version|raft recover|raft snapshot (?:inspect|restore))(?: |$)"
)
#: The commands whose names mean something else in each project.
_IN_PROJECT = (
    r"zlayerd (?:app|apply|cp|events|exec|job"
    r"|port-forward|queue|run|secret|service|top|usage|volume)"
    r"(?: |$)"
)
#: The text before a command that is meant for someone else.
_FOR_AN_ADMIN = re.compile(r"\ban admin\b[^`\n;]*`\Z")
#: The options that say who the caller is, as opposed to where the cluster is.
_PERSONAL_OPTIONS = ("--context", "--token-file")
_NAMES_PROJECT = r" (?:--project|--all-projects|--all|-A)(?: |$)"


def with_project(message: str, project: str) -> str:
    """Add `--project` to the suggested commands that act in a project and name none."""

    def complete(match: re.Match[str]) -> str:
        needs_project = re.match(_IN_PROJECT, match[0]) and not re.search(_NAMES_PROJECT, match[0])
        return f"{match[0]} --project {shlex.quote(project)}" if needs_project else match[0]

    return re.sub(_COMMAND, complete, message)


def without_project(message: str, project: str) -> str:
    """Remove `--project` with this value from the suggested commands that act in a project."""

    def shorten(match: re.Match[str]) -> str:
        is_in_project = re.match(_IN_PROJECT, match[0])
        return match[0].removesuffix(f" --project {project}") if is_in_project else match[0]

    return re.sub(_COMMAND, shorten, message)


def with_connection(message: str, options: Mapping[str, str]) -> str:
    """Add missing options such as `--context` to the suggested commands that contact a server.

    A command that an admin is asked to run does not get the caller's credentials.
    """

    def complete(match: re.Match[str]) -> str:
        if re.match(_LOCAL, match[0]):
            return match[0]
        skipped = match[0].split()
        if _FOR_AN_ADMIN.search(message, 0, match.start()):
            skipped += _PERSONAL_OPTIONS
        missing = ((flag, value) for flag, value in options.items() if flag not in skipped)
        return match[0] + "".join(f" {flag} {shlex.quote(value)}" for flag, value in missing)

    return re.sub(_COMMAND, complete, message)

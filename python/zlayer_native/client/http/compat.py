"""Compatibility with the responses of older servers, and with the arguments of older releases."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, cast

from zlayer_native.client.generated.paths import NODES, TOKENS
from zlayer_native.errors import ApiError
from zlayer_native.model.text import text

if TYPE_CHECKING:
    from typing import NotRequired

    from zlayer_native.client.generated.documents import ProblemDocument

    class Problem(ProblemDocument):
        """An error response; `is_old` marks one that was converted from an older format."""

        is_old: NotRequired[bool]


_NODES = re.compile(rf"{NODES}(/[0-9]+)?")
_TOKENS = re.compile(rf"{TOKENS}(/[0-9a-f]+)?")
#: How release 274068e refuses a path that it does not serve.
_NO_PATH = "there is nothing at this path"
#: How a server refuses a method that it does not serve at a known path.
_NO_METHOD = "this method is not allowed at this path"
#: How a server refuses a parameter or a field that it does not know.
_UNKNOWN = re.compile(r"(?P<name>[^:]+): unknown (?P<kind>parameter|field);")


class OlderServer(ApiError):
    """The server runs an older release that does not support the request."""

    def __init__(self, lacking: str) -> None:
        super().__init__(
            f"the server is older than this command line: it does not know {lacking}",
            code="older_server",
            hint="upgrade the servers, or use the `zlayerd` that they run",
        )
        self.lacking = lacking


def warn_of_token_argument() -> None:
    """Warn that a token was passed as a command-line argument."""
    text.note(
        "warning: a token given as an argument is visible to every user of this machine, and "
        "kept in the shell's history: put it into a file, or pass - and give it on standard input"
    )


def as_problem(document: dict[str, Any]) -> Problem:
    """Convert an older server's `error` object into a problem document."""
    problem = cast("Problem", document)
    error = problem.get("error")
    if "detail" in document or not isinstance(error, dict):
        return problem
    return cast("Problem", {**error, "detail": error.get("message"), "is_old": True})


def older_server(problem: Problem) -> OlderServer | None:
    """Return an `OlderServer` error if the server's version caused the problem; otherwise None."""
    # A command requests only routes of its own release, so a server that lacks one is older.
    if problem["detail"] in (_NO_PATH, _NO_METHOD):
        return OlderServer("this command")
    if str(problem["detail"]).startswith("all_projects: unknown parameter"):
        return OlderServer("how to list all projects")
    if not problem.get("is_old"):
        return None
    if problem["code"] in ("not_found", "method_not_allowed"):
        return OlderServer("this command")
    if unknown := _UNKNOWN.match(text.plain(problem["detail"])):
        return OlderServer(f"the {unknown['kind']} {unknown['name']}")
    return None


def lacks_source(error: ApiError) -> bool:
    """Whether a server before 0.3.0 rejected a declaration only because of `source`."""
    if isinstance(error, OlderServer):
        return error.lacking == "the parameter source"
    unknown = _UNKNOWN.match(str(error))
    return unknown is not None and unknown["name"] == "source"


def complete(path: str, document: dict[str, Any]) -> None:
    """Add defaults for the fields that commands read and older servers omit."""
    items = document.get("items", [document])
    for item in items if isinstance(items, list) else ():
        if not isinstance(item, dict):
            continue
        if _NODES.fullmatch(path) and "state" in item:
            _add(item, cordoned=False, drain=None, replicas=0, grants=[])
        elif _TOKENS.fullmatch(path) and isinstance(item.get("uses"), dict):
            _add(item, use_count=len(item["uses"]), grants=[])
        elif _TOKENS.fullmatch(path) and "join_address" in item:
            _add(item, join_addresses=[item["join_address"]], grants=[])


def _add(item: dict[str, Any], **defaults: object) -> None:
    for name, value in defaults.items():
        item.setdefault(name, value)

"""The table of the consistency of reads, from `x-consistency` in the OpenAPI document."""

import json
import re

from references.markdown import table
from zlayer_native.api.document import PATH
from zlayer_native.api.messages.consistency import Reads

_HEADINGS = ("consistency", "on the leader", "on a follower", "without a leader", "routes")
_UNLESS_STALE = "yes, unless marked stale"

#: Whether a read sees acknowledged writes on the leader and on a follower, and what it returns
#: without a leader.
_GUARANTEES = {
    Reads.LINEARIZABLE: ("yes", "yes", "503"),
    Reads.LEADER_FIRST: ("yes", "yes", "200, marked stale"),
    Reads.FEED: (_UNLESS_STALE, _UNLESS_STALE, "503"),
    Reads.SELECTABLE: ("yes", "with `?consistency=linearizable`", "200, marked stale"),
    Reads.LOCAL: ("yes", "no", "200, marked stale"),
    Reads.CACHED: ("no", "no", "200, marked stale, or 503"),
    Reads.NOTHING: ("-", "-", "200"),
}


def consistency_table() -> str:
    """Return the table. Routes below `/api/v1` are shown without that prefix."""
    routes: dict[Reads, list[str]] = {reads: [] for reads in Reads}
    for path, operations in json.loads(PATH.read_text())["paths"].items():
        if "get" in operations:
            reads = Reads(operations["get"]["x-consistency"])
            routes[reads].append(f"`{path.removeprefix('/api/v1/')}`")
    rows = ((f"`{reads.value}`", *_GUARANTEES[reads], ", ".join(routes[reads])) for reads in Reads)
    return table(_HEADINGS, rows)


def updated(page: str) -> str:
    """Return the page with the current table in place of the one that it has."""
    pattern = rf"^\| {_HEADINGS[0]} \|.*\n(\|.*\n)*\n"
    page, count = re.subn(pattern, lambda _: consistency_table(), page, flags=re.MULTILINE)
    if count != 1:
        raise ValueError(f"expected one table that begins with `| {_HEADINGS[0]} |`, found {count}")
    return page

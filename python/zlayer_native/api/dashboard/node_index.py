"""An index of the nodes, for searching, sorting and the map of the fleet."""

import asyncio
import re
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from operator import attrgetter
from typing import Literal, NamedTuple, TypedDict, get_args

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.selector import Selector
from zlayer_native._bridge.server import Server
from zlayer_native.model.generated.views import Node, NodeState

NodeSort = Literal["id", "name", "state", "since", "replicas", "version"]
STATES: tuple[NodeState, ...] = get_args(NodeState)

#: Number of nodes or events read at a time, which blocks the event loop for a few milliseconds.
_BATCH = 250
#: Interval in seconds at which one more batch of nodes is re-read, to find changes that have no
#: event.
_SWEEP_SECS = 4.0
#: Maximum number of cached searches.
_SEARCHES_MAX = 32

#: The state letters of `FleetMap`, from the worst state to the best.
_LETTERS = "USDCLR"

_DIGITS = re.compile(r"[0-9]+")


class FleetMap(TypedDict):
    """The state of every node."""

    #: Node ids in ascending order, as ranges: the first id and the length of each range.
    ids: list[list[int]]
    #: A letter for each id: `R`eady, `S`uspect, `U`nreachable, `D`raining, `L`eft, or `C` for a
    #: node that is ready and cordoned.
    states: str


class NodeRow(NamedTuple):
    """The fields by which a node is searched and sorted."""

    id: int
    state: NodeState
    letter: str
    since_ms: int
    cordoned: bool
    name: str
    labels: dict[str, str]
    name_key: str
    version_key: str
    #: Sort key for the node's state: the index of its letter in `_LETTERS`.
    rank: int

    @classmethod
    def of(cls, node: Node) -> NodeRow:
        """Make the row of a node."""
        state, cordoned, name = node["state"], node["cordoned"], node["name"]
        letter = "C" if state == "Ready" and cordoned else state[0]
        version = node["profile"].get("version", "")
        keys = _natural_sort_key(name), _natural_sort_key(version), _LETTERS.index(letter)
        since_ms, drain = node["since_ms"], node["drain"]
        if drain and state == "Draining":
            since_ms = max(since_ms, drain["since_ms"])
        return cls(node["id"], state, letter, since_ms, cordoned, name, node["labels"], *keys)


def _natural_sort_key(name: str) -> str:
    """Return a sort key that puts `w2` before `w10`."""
    return _DIGITS.sub(lambda digits: digits[0].zfill(20), name.lower())


_description = attrgetter("name", "labels", "version_key")


class NodeIndex:
    """All nodes, read once and then kept current by the event log.

    Attributes:
        changes: a counter that increases whenever a node changes.
    """

    def __init__(self, core: Server) -> None:
        self._core = core
        self._rows: dict[int, NodeRow] = {}
        self._revision: int | None = None
        self._lock = asyncio.Lock()
        self._swept_id, self._swept_at = 0, time.monotonic()
        #: Cached until a node is added, removed, renamed or relabelled.
        self._orders: dict[NodeSort, list[int]] = {}
        self._searches: dict[tuple[str, str], frozenset[int]] = {}
        #: Cached until any node changes.
        self._sorted_rows: dict[NodeSort, list[NodeRow]] = {}
        self._counts = Counter[NodeState]()
        self._touched: set[int] = set()
        self.changes = 0

    async def refresh(self) -> None:
        """Catch up with the control state."""
        async with self._lock:
            while not await self._apply_new_events():
                await self._load()
            if time.monotonic() - self._swept_at >= _SWEEP_SECS:
                self._swept_id, self._swept_at = self._read_batch(self._swept_id), time.monotonic()

    def letters(self) -> dict[int, str]:
        """Return the letter of each node, in order of id."""
        return {row.id: row.letter for row in self._rows_sorted_by("id")}

    def take_changed(self) -> dict[int, str | None]:
        """Return the letter of each node that changed since the last call; None if it is gone."""
        touched, self._touched = self._touched, set()
        return {
            node_id: row.letter if (row := self._rows.get(node_id)) else None for node_id in touched
        }

    def find(
        self,
        *,
        text: str,
        selector: str,
        labels: Mapping[str, str],
        cordoned: bool | None,
        states: Collection[NodeState],
        sort: NodeSort,
        replicas_on: Callable[[int], int],
    ) -> tuple[Sequence[NodeRow], Counter[NodeState]]:
        """Return the matching nodes in order, and counts by state before the `states` filter."""
        rows = self._rows_sorted_by("id" if sort == "replicas" else sort)
        if text or selector:
            matching = self._search(text.lower(), selector)
            rows = [row for row in rows if row.id in matching]
        if labels:
            rows = [row for row in rows if labels.items() <= row.labels.items()]
        if cordoned is not None:
            rows = [row for row in rows if row.cordoned == cordoned]
        is_all = len(rows) == len(self._rows)
        counts = self._counts.copy() if is_all else Counter(map(attrgetter("state"), rows))
        if states:
            rows = [row for row in rows if row.state in states]
        if sort == "replicas":
            rows = sorted(rows, key=lambda row: replicas_on(row.id))
        return rows, counts

    async def _apply_new_events(self) -> bool:
        """Re-read the nodes that new events name; return False if a full reload is needed."""
        while (after := self._revision) is not None:
            page = parse(self._core.events(after, _BATCH))
            if not page["first_kept"] - 1 <= after <= page["revision"]:
                break
            events = page["items"]
            for node_id in {event["node_id"] for event in events} - {0}:
                document = self._core.node(node_id)
                self._update_row(node_id, None if document is None else NodeRow.of(parse(document)))
            if len(events) < _BATCH:
                self._revision = page["revision"]
                return True
            self._revision = events[-1]["revision"]
            await asyncio.sleep(0)
        return False

    async def _load(self) -> None:
        revision = parse(self._core.status())["revision"]
        after = 0
        while after := self._read_batch(after):  # noqa: ASYNC110 - lets other requests in
            await asyncio.sleep(0)
        self._revision = revision

    def _read_batch(self, after: int) -> int:
        """Read the nodes above an id; return the last one's id, or 0 at the end."""
        nodes = parse(self._core.nodes({"after_id": after, "limit": _BATCH, "brief": True}))[
            "items"
        ]
        rows = {node["id"]: NodeRow.of(node) for node in nodes}
        last = nodes[-1]["id"] if len(nodes) == _BATCH else 0
        indexed = (
            node_id for node_id in self._rows if after < node_id and (node_id <= last or not last)
        )
        for node_id in {*indexed, *rows}:
            self._update_row(node_id, rows.get(node_id))
        return last

    def _update_row(self, node_id: int, row: NodeRow | None) -> None:
        before = self._rows.get(node_id)
        if row == before:
            return
        if before is not None:
            self._counts[before.state] -= 1
        if row is None:
            del self._rows[node_id]
        else:
            self._rows[node_id] = row
            self._counts[row.state] += 1
        self._touched.add(node_id)
        if row is None or before is None or _description(row) != _description(before):
            self._orders.clear()
            self._searches.clear()
        self._sorted_rows.clear()
        self.changes += 1

    def _rows_sorted_by(self, sort: NodeSort) -> list[NodeRow]:
        if sort not in self._sorted_rows:
            self._sorted_rows[sort] = self._sort(sort)
        return self._sorted_rows[sort]

    def _sort(self, sort: NodeSort) -> list[NodeRow]:
        """Sort the nodes; equal ones stay in order of id, so that pages do not overlap."""
        if sort == "state":
            return sorted(self._rows_sorted_by("id"), key=attrgetter("rank"))
        if sort == "since":
            return sorted(self._rows_sorted_by("id"), key=attrgetter("since_ms"))
        if sort not in self._orders:
            key = attrgetter("id") if sort == "id" else attrgetter(f"{sort}_key", "id")
            self._orders[sort] = [row.id for row in sorted(self._rows.values(), key=key)]
        return list(map(self._rows.__getitem__, self._orders[sort]))

    def _search(self, text: str, selector: str) -> frozenset[int]:
        if (text, selector) not in self._searches:
            if len(self._searches) >= _SEARCHES_MAX:
                self._searches.clear()
            selects = Selector(selector).matches
            self._searches[text, selector] = frozenset(
                row.id
                for row in self._rows.values()
                if (text in row.name.lower() or text == str(row.id))
                and (not selector or selects(row.labels))
            )
        return self._searches[text, selector]


def fleet_map(letters: Mapping[int, str]) -> FleetMap:
    """Build the map from the nodes' letters, which must be in order of id."""
    runs: list[list[int]] = []
    following = None
    for node_id in letters:
        if node_id == following:
            runs[-1][1] += 1
        else:
            runs.append([node_id, 1])
        following = node_id + 1
    return {"ids": runs, "states": "".join(letters.values())}

"""The updates of the dashboard's stream: what has changed since the previous update."""

from typing import TypedDict

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.leader_list import ServiceList
from zlayer_native.api.dashboard.node_index import FleetMap, NodeIndex, fleet_map
from zlayer_native.api.dashboard.service_health import ServiceCounts
from zlayer_native.model.generated.admin import ClusterHealth
from zlayer_native.model.generated.views import Event, Status

#: Maximum numbers of nodes, services and events in an update: about 10 kB each.
NODES_MAX, SERVICES_MAX, EVENTS_MAX = 500, 200, 25


class ServerCounts(TypedDict):
    """The servers of the cluster."""

    total: int
    #: Number of voters; 0 in modes that have no voting.
    voters: int


class FleetSummary(TypedDict):
    """A summary of the cluster, as seen by the responding server."""

    now_ms: int
    #: Mode of the cluster, such as `static`.
    mode: str
    status: Status
    #: The cluster's health, about a second old; null until it has been asked for once.
    health: ClusterHealth | None
    servers: ServerCounts
    #: Service counts; null until a leader has listed the services.
    services: ServiceCounts | None
    #: Whether `services` is stale because no leader responds.
    services_stale: bool
    #: Origins of the other servers, for the dashboard to use if this one is unreachable.
    other_urls: list[str]


class DashboardUpdate(TypedDict):
    """The changes since the previous update."""

    #: True for the first update and after missed updates: anything may have changed.
    reset: bool
    summary: FleetSummary
    #: All nodes; sent after a reset, when nodes were added or removed, or when many changed.
    map: FleetMap | None
    #: When there is no `map`: the id and new state letter of each node whose letter changed.
    nodes: list[tuple[int, str]]
    #: Whether anything about a node changed, such as a label.
    nodes_changed: bool
    #: Services that changed or were removed; null if there are too many to list.
    services: list[str] | None
    #: Whether a job, a run or a task changed.
    jobs: bool
    #: The newest events, oldest first.
    events: list[Event]
    #: Number of earlier events omitted from `events`.
    events_skipped: int


class Changes:
    """Builds dashboard updates from what has changed in the indexes and the event log."""

    def __init__(self, core: Server, nodes: NodeIndex, services: ServiceList) -> None:
        self._core, self._nodes, self._services = core, nodes, services
        self._revision = parse(core.status())["revision"]
        self._letters: dict[int, str] = {}
        self._map: FleetMap | None = None

    def take(self, summary: FleetSummary, *, jobs: bool) -> DashboardUpdate:
        """Return what has changed since the last call."""
        events, skipped = self._new_events(summary["status"]["revision"])
        self._services.note(event["service"] for event in events if event["service"])
        names = self._services.take_changed()
        nodes = self._nodes.take_changed()
        letters = self._new_letters(nodes)
        return {
            "reset": False,
            "summary": summary,
            "map": self._whole_map() if letters is None else None,
            "nodes": letters or [],
            "nodes_changed": bool(nodes),
            "services": sorted(names) if len(names) <= SERVICES_MAX else None,
            "jobs": jobs,
            "events": events,
            "events_skipped": skipped,
        }

    def reset(self, summary: FleetSummary) -> DashboardUpdate:
        """Return the update for a new reader; the next `take` continues from it."""
        return {
            "reset": True,
            "summary": summary,
            "map": self._whole_map(),
            "nodes": [],
            "nodes_changed": True,
            "services": None,
            "jobs": True,
            "events": [],
            "events_skipped": 0,
        }

    def _new_events(self, revision: int) -> tuple[list[Event], int]:
        after, self._revision = self._revision, revision
        if revision <= after:
            return [], 0
        events = parse(self._core.events(after, EVENTS_MAX, before=revision + 1))["items"]
        # A page that is not full has skipped only the events of other projects.
        return events, revision - after - len(events) if len(events) == EVENTS_MAX else 0

    def _new_letters(self, nodes: dict[int, str | None]) -> list[tuple[int, str]] | None:
        """Return the letters that changed; None if the whole map has to be sent."""
        if any(letter is None or node_id not in self._letters for node_id, letter in nodes.items()):
            self._letters, self._map = self._nodes.letters(), None
            return None
        changed = [
            (node_id, new)
            for node_id, new in nodes.items()
            if new and new != self._letters[node_id]
        ]
        if changed:
            self._letters.update(changed)
            self._map = None
        return sorted(changed) if len(changed) <= NODES_MAX else None

    def _whole_map(self) -> FleetMap:
        if self._map is None:
            self._map = fleet_map(self._letters)
        return self._map


def contains_changes(update: DashboardUpdate) -> bool:
    """Return whether an update contains any change besides its summary."""
    has_changes = update["nodes_changed"] or update["jobs"] or update["services"] != []
    return has_changes or bool(update["events"])

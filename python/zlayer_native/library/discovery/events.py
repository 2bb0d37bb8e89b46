"""Node events, as a stream in which an `EventsCompacted` marks each gap."""

from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Mapping,
    Sequence,
)
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypedDict, cast

from zlayer_native._public import public
from zlayer_native.model.views.nodes import Node
from zlayer_native.system.process_bound import short_traceback
lazy from zlayer_native.model.generated import views

if TYPE_CHECKING:

    class _EventWithNode(views.Event):
        node: views.Node | None


@public
@dataclass(frozen=True)
class NodeEvent:
    """An event of a node; the base of one class for each kind.

    Attributes:
        node: the node as it was known when the event was read.
        revision: revision of the event; increases with each event.
        reason: why, such as `connection lost`.
    """

    node: Node
    revision: int
    reason: str = ""


@public
class NodeJoined(NodeEvent):
    """The node's process opened its first session."""


@public
class NodeSuspect(NodeEvent):
    """The node's connection was lost; its lease has not expired yet."""


@public
class NodeUnreachable(NodeEvent):
    """The node's lease expired."""


@public
class NodeRecovered(NodeEvent):
    """The node is back."""


@public
class NodeLeft(NodeEvent):
    """The node shut down gracefully."""


@public
class NodeRemoved(NodeEvent):
    """An operator removed the node permanently."""


@public
class NodeChanged(NodeEvent):
    """The node enrolled, or its drain status, cordon status, labels or name changed.

    `reason` says which, such as `labels_changed`.
    """


@public
@dataclass(frozen=True)
class EventsCompacted:
    """Events were compacted before the reader received them; list the nodes again.

    Attributes:
        count: how many events are missing.
        revision: revision of the newest of them.
    """

    count: int
    revision: int


@public
@dataclass(frozen=True)
class Event:
    """An entry of the event log, as `zlayerd events` shows it.

    Attributes:
        revision: increases with each event.
        at_ms: when it happened, in Unix milliseconds.
        kind: such as `joined` or `run_failed`.
        node_id: id of the node that it is about; 0 for none.
        node_name: name of that node.
        service: name of the service or job that it is about; empty for none.
        detail: what happened, for people.
        actor: who caused it; empty for the cluster itself.
    """

    revision: int
    at_ms: int
    kind: str
    node_id: int
    node_name: str
    service: str
    detail: str
    actor: str


#: The class of each kind of event that is about a node.
NODE_EVENTS: dict[str, type[NodeEvent]] = {
    "joined": NodeJoined,
    "suspect": NodeSuspect,
    "unreachable": NodeUnreachable,
    "recovered": NodeRecovered,
    "left": NodeLeft,
    "removed": NodeRemoved,
    "enrolled": NodeChanged,
    "drain_started": NodeChanged,
    "drain_stopped": NodeChanged,
    "cordoned": NodeChanged,
    "uncordoned": NodeChanged,
    "labels_changed": NodeChanged,
    "renamed": NodeChanged,
}


class EventsPart(TypedDict):
    """Events with the nodes that they are about."""

    #: The events, in order of revision. In each, `node` is the node's current state; None if the
    #: node is gone, or if the event is not about a node.
    items: Sequence[Mapping[str, Any]]
    #: The revision up to which all events have been delivered.
    revision: int
    #: Number of earlier events that are no longer retained.
    lost: int


@short_traceback
async def follow(
    parts: AsyncIterator[EventsPart],
    selects: Callable[[Node], bool | Awaitable[bool]],
    selected: Iterable[int] = (),
) -> AsyncIterator[NodeEvent | EventsCompacted]:
    """Yield the node events in a stream of events.

    Args:
        parts: all events, in order.
        selects: returns whether a node matches the caller's selector.
        selected: ids of the nodes that were selected until then. The event with which a node ceases
            to be one is yielded, too.
    """
    known = set(selected)
    async for part in parts:
        items = cast("Sequence[_EventWithNode]", part["items"])
        if part["lost"]:
            first = items[0]["revision"] if items else part["revision"] + 1
            yield EventsCompacted(part["lost"], first - 1)
        for item in items:
            event = _event(item)
            if event is None:
                continue
            verdict = selects(event.node)
            if verdict if isinstance(verdict, bool) else await verdict:
                known.add(event.node.id)
                yield event
            elif event.node.id in known:
                known.remove(event.node.id)
                yield event


def _event(item: _EventWithNode) -> NodeEvent | None:
    kind = NODE_EVENTS.get(item["kind"])
    if kind is None:
        return None  # About tokens or servers.
    if item["node"] is None:
        node = Node(item["node_id"], item["node_name"], "Removed", "removed", item["at_ms"])
    else:
        node = Node.of(item["node"])
    reason = item["reason"] or item["kind"]
    return kind(node=node, revision=item["revision"], reason=reason)

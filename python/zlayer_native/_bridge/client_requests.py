"""Requests and watches of a client, and their answers. Twins of `zlayer_node::client`'s.

A read that is `stale` is answered at once, perhaps without the latest writes.
"""

from __future__ import annotations

from typing import NotRequired, TypeAlias, TypedDict

from zlayer_native._bridge.commands import Condition, Write
from zlayer_native._bridge.coordination import ValueDocument


class KeyQuery(TypedDict):
    """The key to read."""

    key: str
    stale: NotRequired[bool]


class GetValue(TypedDict):
    """Read a value. Answer: `ValueDocument`, None if there is no such key."""

    get_value: KeyQuery


class PrefixQuery(TypedDict):
    """The keys that begin with `prefix`, from the first one behind `after` on."""

    prefix: str
    after: str
    stale: NotRequired[bool]


class ListValues(TypedDict):
    """Read a page of values. Answer: `ValueDocuments`."""

    list_values: PrefixQuery


class Transaction(TypedDict):
    """Writes, and the revisions that keys must have for them."""

    conditions: NotRequired[list[Condition]]
    writes: list[Write]


class WriteValues(TypedDict):
    """Write several keys if all conditions hold, or none. Answer: `Written`."""

    transact: Transaction


class SelectorQuery(TypedDict):
    """The nodes that are selected, with ids above `after_id`."""

    selector: str
    after_id: int
    stale: NotRequired[bool]


class ListNodes(TypedDict):
    """Read a page of nodes. Answer: `NodesPage`."""

    list_nodes: SelectorQuery


ClientRequest: TypeAlias = GetValue | ListValues | WriteValues | ListNodes


class ValuesPosition(TypedDict):
    """The prefix of the keys, and the revision up to which their changes are known."""

    prefix: str
    after: int


class WatchValues(TypedDict):
    """Watch values. Answer: `ValuesNews`."""

    values: ValuesPosition


class EventsPosition(TypedDict):
    """The revision up to which all events are known."""

    after: int


class WatchEvents(TypedDict):
    """Watch events. Answer: `EventsNews`."""

    events: EventsPosition


class ServiceNames(TypedDict):
    """Names of services; none for all."""

    names: list[str]


class WatchServices(TypedDict):
    """Watch services with their replicas. Answer: `ServicesNews`."""

    services: ServiceNames


Watched: TypeAlias = WatchValues | WatchEvents | WatchServices


class ValueDocuments(TypedDict):
    """A page of values by key."""

    items: list[ValueDocument]
    revision: int


class NodeDocument(TypedDict):
    """A node, as much of it as clients are told."""

    id: int
    name: str
    state: str
    reason: str
    since_ms: int
    labels: dict[str, str]
    #: Decimal.
    incarnation: str
    cordoned: bool
    replicas: int


class NodesPage(TypedDict):
    """Nodes by id."""

    items: list[NodeDocument]
    #: To watch events after.
    revision: int


class EventDocument(TypedDict):
    """An event, as much of it as clients are told. What it lacks is empty or 0."""

    revision: int
    at_ms: int
    kind: str
    node_id: int
    node_name: str
    service: str
    reason: str
    detail: str
    actor: str
    #: The node as it is now; None if it is gone or the event is about none.
    node: NodeDocument | None


class EventsNews(TypedDict):
    """A part of a watch of events."""

    #: By revision.
    items: list[EventDocument]
    #: Revision up to which all events are known with these.
    revision: int
    #: Events in between that are kept no more.
    lost: int

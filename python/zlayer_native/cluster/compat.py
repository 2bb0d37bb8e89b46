"""Names of earlier releases. They stay for good, and are not documented."""

from __future__ import annotations

from zlayer_native.cluster.election import Leadership
from zlayer_native.cluster.events import EventsCompacted
from zlayer_native.cluster.kv import KV, KeyValue

Entry = KeyValue
EventsLost = EventsCompacted
Term = Leadership
Values = KV

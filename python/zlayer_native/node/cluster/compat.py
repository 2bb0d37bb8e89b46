"""Undocumented aliases from earlier releases, kept permanently."""

from __future__ import annotations

from zlayer_native.client.coordination.election import Leadership
from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.library.events import EventsCompacted
from zlayer_native.model.values import KeyValue

Entry = KeyValue
EventsLost = EventsCompacted
Term = Leadership
Values = KV

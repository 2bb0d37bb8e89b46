"""Undocumented aliases from earlier releases, kept permanently."""

from __future__ import annotations

from zlayer_native.blocking.generated.values import KV

Values = KV

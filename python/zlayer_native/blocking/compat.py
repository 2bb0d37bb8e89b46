"""Names of earlier releases. They stay for good, and are not documented."""

from __future__ import annotations

from zlayer_native.blocking.generated.values import KV

Values = KV

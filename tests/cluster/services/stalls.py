"""The timing that the tests of stalled workers share."""

from __future__ import annotations

#: Seconds until a guard counts as silent.
SILENCE = 30

"""Deprecated response fields and metrics, kept for clients of earlier releases.

They are never removed. The OpenAPI document and the help texts of metrics mark them as deprecated,
and the reference pages omit them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, TypedDict

from starlette.requests import Request

from zlayer_native.api.messages import prometheus
from zlayer_native.model.generated.views import Status

#: Prefix of the description of a field or metric that exists only for older clients.
DEPRECATED = "Deprecated:"

#: Old metric, and the one that replaces it.
_METRICS = {
    "commit_p50_us": "commit_seconds",
    "commit_p99_us": "commit_seconds",
    "expiry_shift_ms_total": "expiry_shift_seconds_total",
    "fsync_count": "fsync_seconds_count",
    "fsync_p50_us": "fsync_seconds",
    "fsync_p99_us": "fsync_seconds",
    "tick_lag_ms_max": "tick_lag_seconds_max",
    "ttl_ms": "ttl_seconds",
}


class ErrorMember(TypedDict):
    """Deprecated: repeats the fields of the problem document."""

    code: str
    message: str
    hint: str


class OldProblemFields(TypedDict):
    """The fields that a problem document has for older clients."""

    #: Deprecated: read `code`, `detail` and `hint`.
    error: ErrorMember


class OldTokenFields(TypedDict):
    """The fields that a new token has for older clients."""

    #: Deprecated: the first of `join_addresses`.
    join_address: str


def old_metrics(metrics: Mapping[str, float], status: Status) -> Iterator[prometheus.Metric]:
    """Yield the metrics under their old names and units, unless their successor is omitted."""
    values: dict[str, Any] = {**status.get("log", {}), **metrics}
    values["fsync_count"] = metrics.get("fsync_us_count")
    for name, successor in _METRICS.items():
        yield from prometheus.single(name, f"{DEPRECATED} use zlayer_{successor}", values.get(name))


def prints_ids(request: Request) -> bool:
    """Whether the caller is `kv watch` of release 274068e, which prints ids as revisions."""
    return request.headers.get("user-agent") == "zlayerd" and "zlayer-mark" not in request.headers

"""What `/metrics` tells, as families of Prometheus."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import cast, get_args

from zlayer_native.api.messages import prometheus
from zlayer_native.api.routes import health_metrics
from zlayer_native.api.routes.events import CLASSES
from zlayer_native.api.routes.metric_texts import text_of
from zlayer_native.model.generated.services import ServiceSummary
from zlayer_native.model.generated.views import NodeState, Status
from zlayer_native.model.views.verdicts import ready_of

#: The texts of the core's numbers that it has for each class of events, as `events_kept_audit`.
_OF_EVENTS = {
    "events_kept": "events kept, by class",
    "events_dropped_total": "events dropped for newer ones, by class",
}
_BY_CLASS = re.compile(rf"(?P<name>{'|'.join(_OF_EVENTS)})_(?P<part>{'|'.join(CLASSES)})")

#: A counter of the core that is split by a reason: `handshakes_failed_total_timeout`.
_BY_REASON = re.compile(r"(?P<name>[a-z0-9_]+)_total_(?P<part>[a-z0-9_]+)")

#: A part of a histogram of the core: `fsync_us_up_to_250`, `fsync_us_count`, `fsync_us_sum`.
_OF_TIMES = re.compile(r"(?P<name>[a-z0-9_]+)_us_(?P<part>up_to_[0-9]+|count|sum)")

#: What tells the unit in names of the core: `ttl_ms`, `tick_lag_ms_max`. Prometheus wants seconds.
_MILLISECONDS = re.compile(r"_ms(?=_|$)")


def of_core(metrics: Mapping[str, float]) -> Iterator[prometheus.Metric]:
    """Convert the core's counters and gauges, by their names."""
    parts: dict[re.Pattern[str], dict[str, dict[str, float]]] = {
        pattern: defaultdict(dict) for pattern in (_BY_CLASS, _OF_TIMES, _BY_REASON)
    }
    for name, value in sorted(metrics.items()):
        if split := next(filter(None, (pattern.fullmatch(name) for pattern in parts)), None):
            parts[split.re][split["name"]][split["part"]] = value
        else:
            in_seconds = _MILLISECONDS.sub("_seconds", name)
            value = value if in_seconds == name else value / 1000
            yield from prometheus.single(in_seconds, text_of(name.removesuffix("_total")), value)
    yield from (_histogram(name, times) for name, times in parts[_OF_TIMES].items())
    for name, reasons in parts[_BY_REASON].items():
        text = f"{text_of(name)}, by reason"
        yield prometheus.family(f"{name}_by_reason_total", text, ["reason"], reasons.items())
    for name, text in _OF_EVENTS.items():
        if classes := parts[_BY_CLASS][name]:
            yield prometheus.family(name, text, ["class"], classes.items())


def _histogram(name: str, parts: dict[str, float]) -> prometheus.Metric:
    """Make a histogram in seconds of the core's, which has microseconds."""
    count, sum_us = parts.pop("count"), parts.pop("sum")
    bounds = sorted((int(part.removeprefix("up_to_")), n) for part, n in parts.items())
    buckets = [*((str(bound / 1e6), n) for bound, n in bounds), ("+Inf", count)]
    return prometheus.histogram(f"{name}_seconds", text_of(name), buckets, sum_us / 1e6)


def of_status(status: Status) -> Iterator[prometheus.Metric]:
    """Convert what the core's own metrics do not have: no number is there under two names."""
    counts = cast("Mapping[str, int]", status.get("workers", {}))
    workers = ((state, counts.get(state, 0)) for state in get_args(NodeState))
    yield prometheus.family("workers", "workers by state", ["state"], workers)
    beats_max, uptime_ms = status.get("max_heartbeats_per_second"), status.get("uptime_ms")
    others = len(status["other_leaders"]) if "other_leaders" in status else None
    for name, text, value in (
        ("beats_per_second_max", "configured limit on heartbeats per second", beats_max),
        ("events_revision", "newest event", status.get("revision")),
        ("other_leaders", "leaders that other nodes follow, in mode static", others),
        ("uptime_seconds", "since the core started", uptime_ms and uptime_ms / 1000),
    ):
        yield from prometheus.single(name, text, value)


def of_services(
    services: Sequence[ServiceSummary], *, is_complete: bool | None
) -> Iterator[prometheus.Metric]:
    """Convert each service's health, its replicas, and whether its update waits for a person.

    Args:
        services: the services.
        is_complete: whether these are all of them; None at a server that does not report any.
    """
    wanted = ((one["name"], one["wanted"] if one["intent"] == "run" else 0) for one in services)
    ready = ((service["name"], ready_of(service)) for service in services)
    held = ((service["name"], service["phase"] == "held") for service in services)
    for name, text, series in (
        ("replicas_wanted", "replicas that a service should have", wanted),
        ("replicas_ready", "replicas of a service that serve: healthy, and in contact", ready),
        ("update_held", "1 while a service's update has failed and waits for an operator", held),
    ):
        yield prometheus.family(f"service_{name}", text, ["service"], series)
    yield health_metrics.of_each("service", "service", services)
    text = "1 if every service has its series in this answer, 0 if some are left out"
    yield from prometheus.single("service_series_complete", text, is_complete)

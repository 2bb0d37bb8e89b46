"""The Prometheus metric families of `/metrics`."""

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

#: Help texts of the core's metrics that exist per class of events, such as `events_kept_audit`.
_EVENT_METRICS = {
    "events_kept": "events kept, by class",
    "events_dropped_total": "events dropped for newer ones, by class",
}
_BY_CLASS = re.compile(rf"(?P<name>{'|'.join(_EVENT_METRICS)})_(?P<part>{'|'.join(CLASSES)})")

#: A counter of the core that is split by a reason: `handshakes_failed_total_timeout`.
_BY_REASON = re.compile(r"(?P<name>[a-z0-9_]+)_total_(?P<part>[a-z0-9_]+)")

#: A part of a histogram of the core: `fsync_us_up_to_250`, `fsync_us_count`, `fsync_us_sum`.
_HISTOGRAM_PART = re.compile(r"(?P<name>[a-z0-9_]+)_us_(?P<part>up_to_[0-9]+|count|sum)")

#: The unit in the core's metric names: `ttl_ms`, `tick_lag_ms_max`. Prometheus expects seconds.
_MILLISECONDS = re.compile(r"_ms(?=_|$)")


def core_families(metrics: Mapping[str, float]) -> Iterator[prometheus.Metric]:
    """Convert the core's metrics to Prometheus families. A metric's name determines its type."""
    parts: dict[re.Pattern[str], dict[str, dict[str, float]]] = {
        pattern: defaultdict(dict) for pattern in (_BY_CLASS, _HISTOGRAM_PART, _BY_REASON)
    }
    for name, value in sorted(metrics.items()):
        if split := next(filter(None, (pattern.fullmatch(name) for pattern in parts)), None):
            parts[split.re][split["name"]][split["part"]] = value
        else:
            in_seconds = _MILLISECONDS.sub("_seconds", name)
            value = value if in_seconds == name else value / 1000
            yield from prometheus.single(in_seconds, text_of(name.removesuffix("_total")), value)
    yield from (_histogram(name, times) for name, times in parts[_HISTOGRAM_PART].items())
    for name, reasons in parts[_BY_REASON].items():
        text = f"{text_of(name)}, by reason"
        yield prometheus.family(f"{name}_by_reason_total", text, ["reason"], reasons.items())
    for name, text in _EVENT_METRICS.items():
        if classes := parts[_BY_CLASS][name]:
            yield prometheus.family(name, text, ["class"], classes.items())


def _histogram(name: str, parts: dict[str, float]) -> prometheus.Metric:
    """Convert one of the core's histograms from microseconds to seconds."""
    count, sum_us = parts.pop("count"), parts.pop("sum")
    bounds = sorted((int(part.removeprefix("up_to_")), n) for part, n in parts.items())
    buckets = [*((str(bound / 1e6), n) for bound, n in bounds), ("+Inf", count)]
    return prometheus.histogram(f"{name}_seconds", text_of(name), buckets, sum_us / 1e6)


def status_families(status: Status) -> Iterator[prometheus.Metric]:
    """Convert the parts of the status that the core's metrics do not already have."""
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


def service_families(
    services: Sequence[ServiceSummary], *, is_complete: bool | None
) -> Iterator[prometheus.Metric]:
    """Yield each service's metrics: health, replica counts, and whether its update is on hold.

    Args:
        services: the services.
        is_complete: whether these are all services; None on a server that reports no services.
    """
    wanted = (
        (service["name"], service["wanted"] if service["intent"] == "run" else 0)
        for service in services
    )
    ready = ((service["name"], ready_of(service)) for service in services)
    held = ((service["name"], service["phase"] == "held") for service in services)
    for name, text, series in (
        ("replicas_wanted", "replicas that a service should have", wanted),
        ("replicas_ready", "replicas of a service that serve: healthy, and in contact", ready),
        ("update_held", "1 while a service's update has failed and waits for an operator", held),
    ):
        yield prometheus.family(f"service_{name}", text, ["service"], series)
    yield health_metrics.health_family("service", "service", services)
    text = "1 if every service has its series in this answer, 0 if some are left out"
    yield from prometheus.single("service_series_complete", text, is_complete)

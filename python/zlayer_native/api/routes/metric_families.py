"""What `/metrics` tells, as families of Prometheus."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import cast, get_args

from zlayer_native._bridge.generated.services import ServiceSummary
from zlayer_native._bridge.generated.views import NodeState, Status
from zlayer_native.api import prometheus
from zlayer_native.api.routes import health_metrics
from zlayer_native.api.routes.events import CLASSES
from zlayer_native.api.routes.metric_texts import text_of

#: A number of the core for one class of events: `events_kept_audit`, `events_dropped_total_audit`.
_BY_CLASS = re.compile(
    rf"(?P<name>events_kept|events_dropped_total)_(?P<class>{'|'.join(CLASSES)})"
)

#: A counter of the core that is split by a reason: `handshakes_failed_total_timeout`.
_BY_REASON = re.compile(r"(?P<name>[a-z0-9_]+)_total_(?P<reason>[a-z0-9_]+)")

#: A part of a histogram of the core: `fsync_us_up_to_250`, `fsync_us_count`, `fsync_us_sum`.
_OF_TIMES = re.compile(r"(?P<name>[a-z0-9_]+)_us_(?P<part>up_to_[0-9]+|count|sum)")

#: What tells the unit in names of the core: `ttl_ms`, `tick_lag_ms_max`. Prometheus wants seconds.
_MILLISECONDS = re.compile(r"_ms(?=_|$)")


def of_core(metrics: Mapping[str, float]) -> Iterator[prometheus.Metric]:
    """Convert the core's counters and gauges, by their names."""
    by_reason: dict[str, prometheus.CounterMetricFamily] = {}
    times: dict[str, dict[str, float]] = {}
    kept = prometheus.GaugeMetricFamily(
        "zlayer_events_kept", "events kept, by class", labels=["class"]
    )
    dropped = prometheus.CounterMetricFamily(
        "zlayer_events_dropped", "events dropped for newer ones, by class", labels=["class"]
    )
    for name, value in sorted(metrics.items()):
        split = _BY_REASON.fullmatch(name)
        of_class = _BY_CLASS.fullmatch(name)
        of_times = _OF_TIMES.fullmatch(name)
        if of_class is not None:
            family = kept if of_class["name"] == "events_kept" else dropped
            family.add_metric([of_class["class"]], value)
        elif of_times is not None:
            times.setdefault(of_times["name"], {})[of_times["part"]] = value
        elif split is not None:
            base = f"zlayer_{split['name']}_by_reason"
            text = f"{text_of(split['name'])}, by reason"
            counter = by_reason.setdefault(
                base, prometheus.CounterMetricFamily(base, text, labels=["reason"])
            )
            counter.add_metric([split["reason"]], value)
        else:
            plain = name.removesuffix("_total")
            kind = prometheus.GaugeMetricFamily if plain == name else prometheus.CounterMetricFamily
            in_seconds = _MILLISECONDS.sub("_seconds", plain)
            value = value if in_seconds == plain else value / 1000
            yield kind(f"zlayer_{in_seconds}", text_of(plain), value=value)
    yield from (_histogram(name, parts) for name, parts in times.items())
    yield from by_reason.values()
    yield from (family for family in (kept, dropped) if family.samples)


def _histogram(name: str, parts: dict[str, float]) -> prometheus.HistogramMetricFamily:
    """Make a histogram in seconds of the core's, which has microseconds."""
    count, sum_us = parts.pop("count"), parts.pop("sum")
    bounds = sorted((int(part.removeprefix("up_to_")), n) for part, n in parts.items())
    buckets = [*((str(bound / 1e6), n) for bound, n in bounds), ("+Inf", count)]
    family = prometheus.HistogramMetricFamily(f"zlayer_{name}_seconds", text_of(name))
    family.add_metric([], buckets, sum_us / 1e6)
    return family


def of_status(status: Status) -> Iterator[prometheus.Metric]:
    """Convert what the core's own metrics do not have: no number is there under two names."""
    workers = prometheus.GaugeMetricFamily("zlayer_workers", "workers by state", labels=["state"])
    counts = cast("Mapping[str, int]", status.get("workers", {}))
    for state in get_args(NodeState):
        workers.add_metric([state], counts.get(state, 0))
    yield workers
    uptime_ms = status.get("uptime_ms")
    others = len(status["other_leaders"]) if "other_leaders" in status else None
    plain = (
        (
            "beats_per_second_max",
            status.get("max_heartbeats_per_second"),
            "configured limit on heartbeats per second",
        ),
        ("events_revision", status.get("revision"), "newest event"),
        ("other_leaders", others, "leaders that other nodes follow, in mode static"),
        ("uptime_seconds", uptime_ms and uptime_ms / 1000, "since the core started"),
    )
    for name, value, text in plain:
        if value is not None:
            yield prometheus.GaugeMetricFamily(f"zlayer_{name}", text, value=float(value))


def of_services(
    services: Sequence[ServiceSummary], *, is_complete: bool | None
) -> Iterator[prometheus.Metric]:
    """Convert each service's health, its replicas, and whether its update waits for a person.

    Args:
        services: the services.
        is_complete: whether these are all of them; None at a server that does not report any.
    """
    wanted, ready, held = (
        prometheus.GaugeMetricFamily(f"zlayer_service_{name}", text, labels=["service"])
        for name, text in (
            ("replicas_wanted", "replicas that a service should have"),
            ("replicas_ready", "replicas of a service that are ready"),
            ("update_held", "1 while a service's update has failed and waits for an operator"),
        )
    )
    for service in services:
        name = [service["name"]]
        wanted.add_metric(name, service["wanted"] if service["intent"] == "run" else 0)
        ready.add_metric(name, service["ready"])
        held.add_metric(name, service["phase"] == "held")
    yield from (wanted, ready, held, health_metrics.of_each("service", "service", services))
    if is_complete is not None:
        text = "1 if every service has its series in this answer, 0 if some are left out"
        yield prometheus.GaugeMetricFamily(
            "zlayer_service_series_complete", text, value=is_complete
        )

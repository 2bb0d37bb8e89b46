"""Builds metric families and their text format. prometheus_client is imported on first use.

It takes 2 MB, and many servers are never scraped. Names are given without the prefix `zlayer_`.
"""

from collections.abc import Iterable, Sequence
from types import SimpleNamespace
from typing import Any

lazy from prometheus_client import ProcessCollector, generate_latest
lazy from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
)
lazy from prometheus_client.core import Metric as Metric

from zlayer_native.model.scalars.projects import SEPARATOR


def family(name: str, text: str, labels: Sequence[str], series: Iterable[Sequence[Any]]) -> Metric:
    """Make a counter if the name ends with `_total`, and otherwise a gauge.

    Each item of `series` has the label values, followed by the sample. A sample of None is omitted.
    A service or job outside `default` also gets the label `project`.
    """
    kind = CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily
    metric = kind(f"zlayer_{name}", text, labels=labels)
    for *values, number in series:
        if number is not None:
            metric.add_metric(values, number)
            _split_name(metric.samples[-1].labels)
    return metric


def _split_name(labels: dict[str, str]) -> None:
    for label in ("service", "job_name"):
        if SEPARATOR in labels.get(label, ""):
            labels["project"], labels[label] = labels[label].split(SEPARATOR, 1)


def single(name: str, text: str, number: float | None) -> list[Metric]:
    """Return a list with one unlabelled metric, or an empty list if `number` is None."""
    return [] if number is None else [family(name, text, (), [(number,)])]


def histogram(name: str, text: str, buckets: Sequence[tuple[str, float]], total: float) -> Metric:
    """Make a histogram of its cumulative buckets, and the sum of what was observed."""
    return HistogramMetricFamily(f"zlayer_{name}", text, buckets, total)


def exposition(families: Iterable[Metric], *, of_process: bool = True) -> bytes:
    """Render the families, and optionally this process's metrics, in the text format."""
    process_metrics = ProcessCollector(registry=None).collect() if of_process else ()
    collector: Any = SimpleNamespace(collect=lambda: [*families, *process_metrics])
    return generate_latest(collector)

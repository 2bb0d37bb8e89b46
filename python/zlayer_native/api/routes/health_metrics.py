"""The core's verdicts in `/metrics`: a series of value 1, with the verdict in its labels."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, get_args

from zlayer_native._bridge.generated.admin import ClusterHealth
from zlayer_native._bridge.generated.services import HealthState
from zlayer_native.api import prometheus
from zlayer_native.verdicts import verdict_of


def of_each(
    kind: str, label: str, judged: Iterable[Mapping[str, Any]], key: str = "name"
) -> prometheus.Metric:
    """Convert the verdicts of one kind. `label` gets the field `key` of each."""
    text = f"1 for the present health of a {kind}"
    family = prometheus.GaugeMetricFamily(
        f"zlayer_{kind}_health", text, labels=[label, "health", "alarm"]
    )
    for one in judged:
        family.add_metric([str(one[key]), *_labels(one)], 1)
    return family


def of_cluster(health: ClusterHealth | None, *, is_leader: bool) -> Iterator[prometheus.Metric]:
    """Convert the cluster's health, and on the leader that of its servers and nodes."""
    cluster = prometheus.GaugeMetricFamily(
        "zlayer_cluster_health",
        "1 for the present health of the cluster",
        labels=["health", "alarm"],
    )
    nodes = prometheus.GaugeMetricFamily(
        "zlayer_nodes_by_health", "nodes by health", labels=["health"]
    )
    if health is not None:
        cluster.add_metric(_labels(health), 1)
    own = health if health is not None and is_leader and health["by_leader"] else None
    if own is not None:
        for state in get_args(HealthState):
            nodes.add_metric([state], own["nodes"].get(state, 0))
    yield from (cluster, nodes, of_each("server", "server", own["servers"] if own else (), "id"))


def _labels(judged: Mapping[str, Any]) -> list[str]:
    verdict = verdict_of(judged)
    return [verdict["health"], str(verdict["alarm"]).lower()]

"""Health metrics. Each series has the value 1, and carries the health state in its labels."""

from collections.abc import Iterable, Iterator
from typing import Any, get_args

from zlayer_native.api.messages import prometheus
from zlayer_native.model.generated.admin import ClusterHealth
from zlayer_native.model.generated.services import HealthState
from zlayer_native.model.views.verdicts import Assessed, verdict_of


def health_family(
    kind: str, label: str, judged: Iterable[Any], key: str = "name"
) -> prometheus.Metric:
    """Build the metric `KIND_health`, with one series per item, labelled with `item[key]`."""
    text = f"1 for the present health of a {kind}"
    series = ((str(item[key]), *_labels(item), 1) for item in judged)
    return prometheus.family(f"{kind}_health", text, [label, "health", "alarm"], series)


def cluster_health_families(
    health: ClusterHealth | None, *, is_leader: bool
) -> Iterator[prometheus.Metric]:
    """Yield the cluster's health metric, and on the leader those of servers and nodes."""
    text = "1 for the present health of the cluster"
    series = [(*_labels(health), 1)] if health else []
    yield prometheus.family("cluster_health", text, ["health", "alarm"], series)
    by_leader = health if health and is_leader and health["by_leader"] else None
    nodes = (
        [(state, by_leader["nodes"].get(state, 0)) for state in get_args(HealthState)]
        if by_leader
        else []
    )
    yield prometheus.family("nodes_by_health", "nodes by health", ["health"], nodes)
    stalled = [(by_leader.get("nodes_stalled"),)] if by_leader else []
    text = "nodes that are connected, but whose daemon or guard does no work"
    yield prometheus.family("nodes_stalled", text, [], stalled)
    yield health_family("server", "server", by_leader["servers"] if by_leader else (), "id")


def _labels(judged: Assessed) -> list[str]:
    verdict = verdict_of(judged)
    return [verdict["health"], str(verdict["alarm"]).lower()]

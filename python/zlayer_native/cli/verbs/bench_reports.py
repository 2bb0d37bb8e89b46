"""The figures that `zlayerd bench` prints from the reports of `rust/zlayer-load`."""

from typing import TypedDict


class Beats(TypedDict):
    """One phase of heartbeats."""

    heartbeats_per_cpu_second: float | None


class HeartbeatReport(TypedDict):
    """`Report` in `report.rs`. A figure that was not measured is null."""

    workers: int
    heartbeats: int
    heartbeats_per_cpu_second: float | None
    server_rss_bytes_per_worker: float
    ack_p50_ms: float | None
    ack_p99_ms: float | None
    peak_beats_per_second: int | None
    false_suspects: int
    false_expiries: int
    paced: Beats | None


class ShapeReport(TypedDict):
    """A full pass of placement, for one number of services and of replicas."""

    ms: float
    placed: int


class PlacementReport(TypedDict):
    """`PlacementReport` in `placement.rs`."""

    nodes: int
    classes: int
    shapes: dict[str, ShapeReport]
    one_change_p50_ms: float
    one_change_p99_ms: float
    one_node_lost_p50_ms: float
    one_node_lost_p99_ms: float
    nodes_lost_at_once_ms: float
    replicas_lost_at_once: int
    replicas_moved: int
    explain_ms: float

"""`/health`, `/readyz`, `/api/v1/status` and `/metrics`."""

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.unit.api.api import Api, problem, running_api
from tests.unit.api.metrics_text import duplicates
from zlayer_native.api.security.auth import Scope
from zlayer_native.errors import CoreStopped, NoLeader


async def test_a_running_server_is_healthy_and_ready(api: Api) -> None:
    assert await api.get("/health", None) == {"status": "ok"}
    assert await api.get("/readyz", None) == {"status": "ready"}


async def test_a_stopped_core_is_neither_healthy_nor_ready(api: Api) -> None:
    api.core.failed.set_result(CoreStopped("a failed fsync"))
    for path, status in (("/health", "stopped"), ("/readyz", "not ready")):
        response = await api.call("GET", path, None)
        assert (response.status_code, response.json()) == (503, {"status": status})
        assert "fsync" not in response.text  # It says nothing about the cluster to a stranger.


async def test_a_server_that_stops_is_healthy_and_not_ready() -> None:
    async with running_api(is_ready=lambda: False) as api:
        assert await api.get("/health", None) == {"status": "ok"}
        assert (await api.call("GET", "/readyz", None)).status_code == 503


async def test_probes_take_any_query(api: Api) -> None:
    """Load balancers add their own; nothing depends on it."""
    assert await api.get("/health", None, nocache="1") == {"status": "ok"}


async def test_status_is_the_cores_and_takes_no_query(api: Api) -> None:
    assert await api.get("/api/v1/status") == api.core.status_view
    response = await api.call("GET", "/api/v1/status", params={"verbose": "1"})
    assert problem(response, 400) == "invalid_request"


async def test_a_monitor_gets_the_health_without_what_services_say(api: Api) -> None:
    verdict = {"health": "down", "reason": "could not start: /srv/web", "alarm": True}
    api.core.health_view["findings"] = [
        {"kind": "service", "id": None, "name": "web", "verdict": verdict}
    ]
    assert await api.get("/api/v1/cluster/health") == api.core.health_view
    (finding,) = (await api.get("/api/v1/cluster/health", Scope.MONITOR))["findings"]
    assert finding["verdict"] == {**verdict, "reason": ""}


async def test_metrics_are_prometheus_text(api: Api) -> None:
    api.core.metric_values = {
        "beats_total": 2.0,
        "open_connections": 7,
        "handshakes_failed_total": 5,
        "handshakes_failed_total_timeout": 3,
        "handshakes_failed_total_server_name": 2,
        "expiry_held": 0,
        "tick_lag_ms_max": 1500,
        "expiry_shift_ms_total": 250,
    }
    api.core.status_view = {
        "workers": {"Ready": 4, "Suspect": 1, "connected": 4, "total": 5},
        "max_heartbeats_per_second": 50,
        "uptime_ms": 1500,
        "revision": 9,
    }
    response = await api.call("GET", "/metrics")
    assert response.headers["content-type"].startswith("text/plain; version=0.0.4")
    families = {family.name: family for family in text_string_to_metric_families(response.text)}
    samples = {
        (sample.name, tuple(sample.labels.values())): sample.value
        for family in families.values()
        for sample in family.samples
        if sample.name.startswith("zlayer_")
    }
    assert samples == {
        ("zlayer_cluster_health", ("false", "ok")): 1,
        ("zlayer_beats_total", ()): 2,
        ("zlayer_open_connections", ()): 7,
        ("zlayer_handshakes_failed_total", ()): 5,
        ("zlayer_handshakes_failed_by_reason_total", ("timeout",)): 3,
        ("zlayer_handshakes_failed_by_reason_total", ("server_name",)): 2,
        ("zlayer_expiry_held", ()): 0,
        ("zlayer_tick_lag_seconds_max", ()): 1.5,
        ("zlayer_expiry_shift_seconds_total", ()): 0.25,
        ("zlayer_workers", ("Ready",)): 4,
        ("zlayer_workers", ("Suspect",)): 1,
        ("zlayer_workers", ("Unreachable",)): 0,
        ("zlayer_workers", ("Draining",)): 0,
        ("zlayer_workers", ("Left",)): 0,
        ("zlayer_beats_per_second_max", ()): 50,
        ("zlayer_uptime_seconds", ()): 1.5,
        ("zlayer_events_revision", ()): 9,
    }
    assert families["zlayer_beats"].type == "counter"
    assert families["zlayer_open_connections"].type == "gauge"
    assert "process_cpu_seconds" in families
    assert all(family.documentation for family in families.values())


def test_the_check_detects_duplicate_metrics() -> None:
    assert duplicates('# TYPE a gauge\na 1\n# TYPE a gauge\na 2\nb{c="d"} 1\n') == ["TYPE a", "a"]


@pytest.mark.parametrize("status", [{}, {"workers": {}}])
async def test_metrics_of_a_core_that_says_little(api: Api, status: dict[str, object]) -> None:
    api.core.status_view = status
    api.core.metric_values = {}
    response = await api.call("GET", "/metrics")
    assert response.status_code == 200
    assert duplicates(response.text) == []


async def test_events_are_counted_by_class(api: Api) -> None:
    api.core.metric_values = {"events_kept_audit": 7, "events_dropped_total_liveness": 3}
    text = (await api.call("GET", "/metrics")).text
    assert '\nzlayer_events_kept{class="audit"} 7.0\n' in text
    assert '\nzlayer_events_dropped_total{class="liveness"} 3.0\n' in text


async def test_metrics_beside_the_core_s_are_there_too() -> None:
    more = {"renewals_total": 3, "enrollment_calls_refused_total_clock_skew": 2}
    async with running_api(metrics=lambda: dict(more)) as api:
        text = (await api.call("GET", "/metrics")).text
    assert "\nzlayer_renewals_total 3.0\n" in text
    assert '\nzlayer_enrollment_calls_refused_by_reason_total{reason="clock_skew"} 2.0\n' in text
    assert duplicates(text) == []


async def test_times_are_histograms_in_seconds(api: Api) -> None:
    up_to = {f"fsync_us_up_to_{bound}": n for bound, n in ((250, 2), (1_000_000, 7), (1_000, 3))}
    api.core.metric_values = {**up_to, "fsync_us_count": 8, "fsync_us_sum": 2_500_000}
    text = (await api.call("GET", "/metrics")).text
    assert [line for line in text.splitlines() if line.startswith("zlayer_fsync_seconds")] == [
        'zlayer_fsync_seconds_bucket{le="0.00025"} 2.0',
        'zlayer_fsync_seconds_bucket{le="0.001"} 3.0',
        'zlayer_fsync_seconds_bucket{le="1.0"} 7.0',
        'zlayer_fsync_seconds_bucket{le="+Inf"} 8.0',
        "zlayer_fsync_seconds_count 8.0",
        "zlayer_fsync_seconds_sum 2.5",
    ]


async def test_the_leader_counts_the_replicas_of_services(api: Api) -> None:
    api.core.services.add("web", wanted=3)
    api.core.services.add("off", intent="stop", ready=0, running=0)
    api.core.services.add("bad", phase="held")
    api.core.status_view |= {"node_id": 1, "leader": 1}
    text = (await api.call("GET", "/metrics")).text
    assert '\nzlayer_service_replicas_wanted{service="web"} 3.0\n' in text
    assert '\nzlayer_service_replicas_ready{service="web"} 2.0\n' in text
    assert '\nzlayer_service_replicas_wanted{service="off"} 0.0\n' in text
    assert '\nzlayer_service_update_held{service="bad"} 1.0\n' in text
    assert duplicates(text) == []

    api.core.refusal = NoLeader("no server leads")
    response = await api.call("GET", "/metrics")
    assert (response.status_code, 'service="web"' in response.text) == (200, False)
    assert "\nzlayer_service_series_complete 0.0\n" in response.text
    api.core.refusal = None
    api.core.status_view["leader"] = 2
    assert 'service="web"' not in (await api.call("GET", "/metrics")).text


async def test_a_follower_does_not_make_up_what_the_leader_knows(api: Api) -> None:
    api.core.metric_values = {"beats_per_second": 0, "ttl_ms": 10_000, "log_bytes": 7}
    known = await api.get("/api/v1/status")
    api.core.status_view |= {"consistency": "stale", "leader": 2}
    status = await api.get("/api/v1/status")
    assert status["workers"] == {**known["workers"], "connected": None}
    unknown = {name for name, value in status.items() if value is None}
    assert unknown == {"ttl_ms", "beats_per_second", "expiry_held"}
    text = (await api.call("GET", "/metrics")).text
    assert "zlayer_log_bytes 7.0" in text
    assert "zlayer_ttl_seconds" not in text
    assert "zlayer_beats_per_second " not in text


@pytest.mark.parametrize(("most", "shown", "complete"), [(1010, 1010, 1), (1000, 1000, 0)])
async def test_metrics_have_all_services_or_say_that_they_have_not(
    api: Api, monkeypatch: pytest.MonkeyPatch, most: int, shown: int, complete: int
) -> None:
    monkeypatch.setattr("zlayer_native.api.routes.overview.SERVICES_MAX", most)
    for number in range(1010):
        api.core.services.add(f"s{number}")
    api.core.status_view |= {"node_id": 1, "leader": 1}
    text = (await api.call("GET", "/metrics")).text
    assert text.count("\nzlayer_service_replicas_ready{") == shown
    assert f"\nzlayer_service_series_complete {complete}.0\n" in text

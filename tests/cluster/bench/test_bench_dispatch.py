"""`zlayerd bench dispatch`: a small fleet is assigned replicas, and one worker runs real ones."""

import json
import subprocess

import pytest

from tests.harness import ZLAYERD

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


def bench(*args: str) -> str:
    small = ("--workers", "12", "--assignments", "100", "--scales", "2", "--replicas", "10")
    command = [*ZLAYERD, "bench", "dispatch", *small, *args]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_the_json_report_has_its_fields() -> None:
    report = json.loads(bench("--json"))
    fleet = report["fleet"]
    assert (fleet["workers"], fleet["assignments"]) == (12, 100)
    received = [fleet[f"received_{which}_ms"] for which in ("p50", "p99", "last")]
    assert 0 < received[0] <= received[1] <= received[2] <= fleet["acknowledged_ms"]
    assert 0 < fleet["committed_ms"] <= fleet["acknowledged_ms"]
    assert fleet["acknowledged_per_second"] > 0
    assert {"server_cpu_seconds", "server_rss_bytes_per_watch", "reconnects"} <= fleet.keys()

    scale = report["scale"]
    assert (scale["servers"], scale["scales"]) == (3, 2)
    assert 0 < scale["first_byte_p50_ms"] <= scale["first_byte_p99_ms"]
    assert 0 < scale["spawn_p50_ms"] <= scale["spawn_p99_ms"]

    replicas = report["replicas"]
    assert replicas["count"] == 10
    assert 0 < replicas["running_ms"] <= replicas["ready_ms"]
    assert replicas["stopped_ms"] > 0
    assert replicas["guard"]["rss_bytes"] > 0
    assert report["machine"]["cores"] >= 1


def test_the_default_output_is_a_table() -> None:
    told = bench()
    assert "assignments, to watching workers" in told
    assert "100, 12" in told
    assert "scale +1 to the process's first byte, 3 servers" in told

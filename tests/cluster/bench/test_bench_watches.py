"""`zlayerd bench watches`: a few workers watch values and nodes that change."""

import json
import subprocess

import pytest

from tests.harness import ZLAYERD

pytestmark = [pytest.mark.cluster, pytest.mark.slow]


@pytest.mark.parametrize("flags", [(), ("--as-clients",)], ids=["workers", "clients"])
def test_every_change_reaches_every_watcher_once(flags: tuple[str, ...]) -> None:
    small = ("--workers", "12", "--rate", "50", "--seconds", "1")
    command = [*ZLAYERD, "bench", "watches", *small, *flags, "--json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    report = json.loads(done.stdout)
    assert (report["servers"], report["watchers"]) == (3, 12)
    assert report["as_clients"] is bool(flags)
    for name, changes in (("values", 50), ("nodes", 5)):
        seen = report[name]
        assert (seen["changes"], seen["deliveries"]) == (changes, changes * 12)
        assert (seen["lost"], seen["repeated"]) == (0, 0)
        assert 0 < seen["p50_ms"] <= seen["p99_ms"] <= seen["max_ms"]
    assert report["put_p50_ms"] > 0
    assert report["seconds"] >= 0.9
    assert {
        "server_cpu_seconds",
        "load_cpu_seconds",
        "server_rss_bytes_per_watcher",
    } <= report.keys()

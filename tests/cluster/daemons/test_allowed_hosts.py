"""A server behind a load balancer answers to the names that its configuration lists."""

from pathlib import Path

import pytest

from tests.harness import ZLAYERD, Cluster

pytestmark = pytest.mark.cluster


def test_listed_hosts_are_answered_and_no_others(tmp_path: Path) -> None:
    running = Cluster(tmp_path)
    try:
        listed = "ZLAYER_HTTP__ALLOWED_HOSTS=LB.example,10.1.2.3,[fd00::1]"
        running.start_server(["env", listed, *ZLAYERD])

        def status(host: str) -> int:
            return running.client.get("/api/v1/status", headers={"host": host}).status_code

        for host in ("lb.example:443", "lb.example.", "10.1.2.3", "[fd00::1]:80", "localhost"):
            assert status(host) == 200, host
        for host in ("other.example", "lb.example.evil.example", "10.1.2.4"):
            assert status(host) == 421, host
    finally:
        running.close()

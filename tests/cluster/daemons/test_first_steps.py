"""The hints and warnings that a server gives about a doubtful setup."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.harness import Cluster, cluster, eventually
from zlayer_native.identity.authority import Authority

pytestmark = pytest.mark.cluster


def test_ps_says_that_there_are_no_workers(tmp_path: Path) -> None:
    with cluster(tmp_path) as running:
        file = tmp_path / "web.json"
        file.write_text(json.dumps({"name": "web", "exec": ["sleep", "9"]}))
        running.cli("service", "apply", "-f", str(file))
        assert "no workers" in running.cli_result("service", "ps", "web", "--why").stderr


def test_a_ca_from_the_future_is_reported_at_the_start(tmp_path: Path) -> None:
    running = Cluster(tmp_path)
    try:
        Authority.create(running.data / "cluster", now=lambda: datetime.now(UTC) + timedelta(2))
        server = running.start_server()
        eventually(lambda: "made in the future" in server.text(), within=30, what=server.text)
        running.start_worker("a", running.token())
        running.wait_states({"a": "Ready"}, within=60)
    finally:
        running.close()

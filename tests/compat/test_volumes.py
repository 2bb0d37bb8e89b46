"""Volumes of 0.2.0 through an upgrade: first of the server, then of the worker."""

from __future__ import annotations

import contextlib
import signal
from pathlib import Path

import pytest

from tests.builds import release
from tests.cluster.services.counting_service import KEYS
from tests.harness import Cluster, eventually
from tests.patience import LONG_PATIENCE, PATIENCE

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(3600)]


def test_volumes_keep_their_data_and_get_identities_where_they_are(tmp_path: Path) -> None:
    old, volumes = release("6179a854"), tmp_path / "a/worker/services/work/volumes"

    def started(service: str, times: int, folder: Path = volumes) -> None:
        starts = folder / f"{service}.0/data/starts"
        eventually(
            lambda: starts.exists() and starts.read_text() == "\n" * times,
            within=PATIENCE,
            what=lambda: running.client.get(f"/api/v1/services/{service}").text,
        )

    def call(method: str, path: str, **body: object) -> str:
        return running.client.request(
            method, f"/api/v1/{path}", json=body, timeout=LONG_PATIENCE
        ).text

    with contextlib.closing(Cluster(tmp_path, config={"heartbeat_grace": 120})) as running:
        running.start_server(old.zlayerd, level=5)
        worker = running.start_worker("a", running.token(), program=old.zlayerd)
        for name in ("db", "stopped"):
            call("PUT", f"services/{name}", name=name, **KEYS)
            started(name, 1)
        running.cli("service", "stop", "stopped", "--wait")

        assert running.server.terminate() == 0
        running.start_server()
        call("PUT", "services/later", name="later", **KEYS)
        call("POST", "services/db/restart")
        started("later", 1)
        started("db", 2)
        assert "older than 0.3.0" in running.cli_result("volume", "export", "db.0.data").stderr

        worker.signal(signal.SIGUSR2)
        assert worker.wait(PATIENCE) == 0
        running.start_worker("a", None)
        eventually(
            lambda: len([*volumes.glob("*/.data.id")]) == 3, within=PATIENCE, what="identities"
        )
        call("POST", "services/stopped/start")
        call("POST", "services/later/restart")
        started("stopped", 2)
        started("later", 2)
        listed = running.get("/api/v1/volumes")
        assert (listed["found"], [one["is_missing"] for one in listed["items"]]) == (
            [],
            [False] * 3,
        )
        running.start_worker("b", running.token())
        running.wait_placeable("b", within=PATIENCE)
        assert '"node":"b"' in call("POST", "volumes/db.0.data/move")
        started("db", 3, tmp_path / "b/worker/services/work/volumes")

"""Holding the GIL for many TTLs on the server and on a worker delays no heartbeat."""

import sys
from pathlib import Path

import pytest

from tests.harness import Cluster, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

HOLD_SECONDS = 30
#: A worker daemon whose event loop has not run for 30 s is rightly reported as stalled.
WORKER_HOLD_SECONDS = 20
TTL, GRACE = 2, 1
WRAPPER = str(Path(__file__).with_name("with_gil_hold.py"))


def held(trigger: Path, seconds: int = HOLD_SECONDS) -> list[str]:
    return [sys.executable, WRAPPER, str(trigger), str(seconds)]


@pytest.mark.timeout(300)
def test_held_gil_on_server_and_worker_makes_nobody_suspect(tmp_path: Path):
    on_server, on_worker = tmp_path / "server.trigger", tmp_path / "worker.trigger"
    running = Cluster(tmp_path, config={"heartbeat_min_ttl": TTL, "heartbeat_grace": GRACE})
    try:
        running.start_server(program=held(on_server))
        token = running.token(uses=3)
        running.start_worker("held", token, program=held(on_worker, WORKER_HOLD_SECONDS))
        running.start_worker("w1", token)
        running.start_worker("w2", token)
        names = ["held", "w1", "w2"]
        running.wait_states(dict.fromkeys(names, "Ready"), within=60)
        revision = running.revision()
        beats = running.metric("zlayer_beats_total")

        on_worker.touch()
        on_server.touch()
        for trigger in (on_server, on_worker):
            eventually(trigger.with_suffix(".holding").exists, within=60, what="the GIL is held")
        for trigger in (on_server, on_worker):
            eventually(
                trigger.with_suffix(".done").exists,
                within=HOLD_SECONDS + 60,
                what="the GIL is free again",
            )

        # What a worker has for replicas may be recorded after it is Ready.
        changes = [event for event in running.events(revision) if event["class"] == "liveness"]
        assert changes == []
        assert set(running.states().values()) == {"Ready"}
        # Beats went on while no Python ran on either side: three workers, one each TTL at least.
        went_on = running.metric("zlayer_beats_total") - beats
        assert went_on >= len(names) * (HOLD_SECONDS / TTL - 2)
    finally:
        running.close()

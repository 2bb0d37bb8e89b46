"""When a rollout is done, when it has failed, and what it waits for."""

from __future__ import annotations

from typing import Any

import pytest

from tests.unit.model.services.fake_services import replica_view
from zlayer_native.model.services import rollout


def view(**fields: Any) -> dict[str, Any]:
    """A service whose two replicas are ready in version 2."""
    common = {"name": "web", "intent": "run", "phase": "done", "version": 2, "paused": False}
    counts = {"wanted": 2, "ready": 2, "running": 2, "pending": 0, "message": None, "reasons": []}
    return {**common, **counts, "rollback_to": None, "replicas": [], "waits": [], **fields}


@pytest.mark.parametrize(
    ("fields", "is_done"),
    [
        ({}, True),
        ({"ready": 1}, False),
        ({"pending": 1}, False),
        ({"moving": 1}, False),
        ({"replicas": [replica_view("web", 2, state="stopping")]}, False),
        # Just started, between two crashes, and recovered.
        ({"replicas": [replica_view("web", 0, since_ms_ago=300)], "waits": ["w"]}, False),
        ({"replicas": [replica_view("web", 0, since_ms_ago=300)]}, True),
        ({"replicas": [replica_view("web", 0, since_ms_ago=3000)], "waits": ["w"]}, True),
        (
            {"replicas": [replica_view("web", 0, since_ms_ago=3000, restarts=3)], "waits": ["w"]},
            False,
        ),
        ({"replicas": [replica_view("web", 0, restarts=3)], "waits": ["w"]}, True),
        ({"phase": "rolling"}, False),
        ({"phase": "rolling_back"}, False),
        ({"phase": "held"}, False),
        # It went back to the version that was asked for, or to another one.
        ({"phase": "rolled_back"}, True),
        ({"phase": "rolled_back", "ready": 1}, False),
        ({"phase": "rolled_back", "version": 1}, False),
        ({"intent": "stop"}, False),
        ({"intent": "stop", "running": 0, "phase": "held"}, True),
        ({"intent": "remove", "running": 0}, False),
    ],
)
def test_a_rollout_is_done_when_all_wanted_replicas_are_ready(
    fields: dict[str, Any], is_done: bool
) -> None:
    assert rollout.is_done(view(**fields), version=2) is is_done


@pytest.mark.parametrize(
    ("fields", "told"),
    [
        ({}, None),
        ({"phase": "rolling_back", "version": 1}, None),
        ({"phase": "rolled_back"}, None),
        ({"phase": "held", "intent": "stop"}, None),
        ({"phase": "rolled_back", "version": 1}, "web was rolled back to the previous version"),
        (
            {"phase": "held", "message": "it failed; web.1 on node w: oom", "rollback_to": 1},
            "web failed: web.1 on node w: oom\n"
            "web is held: apply a fix, resume it, or roll it back to version 1\n"
            "it failed",
        ),
        ({"phase": "held"}, "web is held, and has no earlier version to roll back to"),
    ],
)
def test_a_failed_rollout_gives_its_reason(fields: dict[str, Any], told: str | None) -> None:
    assert rollout.failure(view(**fields), version=2) == told


def test_the_core_decides_where_it_says_anything() -> None:
    assert not rollout.is_done(view(done_in_ms=None))
    assert rollout.is_done(view(done_in_ms=0, ready=0))
    assert not rollout.is_done(view(done_in_ms=0, phase="rolled_back", version=1), version=2)
    assert rollout.pause(view(done_in_ms=700))[1] == 0.7


def test_without_a_version_every_return_is_a_failure() -> None:
    returned = view(phase="rolled_back")
    assert rollout.failure(returned)
    assert not rollout.is_done(returned)


@pytest.mark.parametrize(
    ("fields", "told"),
    [
        ({"ready": 1}, "1 of 2 are ready"),
        ({"message": "health of web.1, 9 s of 300 s"}, "health of web.1, 9 s of 300 s"),
        (
            {"message": "a node for web.1", "reasons": [{"text": "no gpu", "node_id": 7}]},
            "a node for web.1\nno gpu (node 7)",
        ),
        ({"replicas": [replica_view("web", 2, state="stopping")]}, "web.2 is still stopping"),
        (
            {
                "ready": 1,
                "replicas": [replica_view("web", 1, version=2, state="failed", detail="x")],
            },
            "web.1 on w01: x\n1 of 2 are ready",
        ),
        ({"paused": True}, "its update is paused"),
        ({"intent": "stop"}, "2 replicas still run"),
    ],
)
def test_a_pending_rollout_says_what_it_waits_for(fields: dict[str, Any], told: str) -> None:
    assert rollout.awaited(view(**fields)) == told

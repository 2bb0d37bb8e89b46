"""When a rollout is done, when it has failed, and what it waits for."""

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


def test_the_core_decides_when_a_rollout_is_done() -> None:
    assert not rollout.is_done(view(done_in_ms=None))
    assert rollout.is_done(view(done_in_ms=0, ready=0))
    assert not rollout.is_done(view(done_in_ms=0, phase="rolled_back", version=1), version=2)
    assert rollout.is_done(view(done_in_ms=0, phase="rolled_back"), version=2)
    assert rollout.pause(view(done_in_ms=700))[1] == 0.7


def test_without_a_version_every_return_is_a_failure() -> None:
    returned = view(phase="rolled_back", done_in_ms=0)
    assert rollout.failure(returned)
    assert not rollout.is_done(returned)


@pytest.mark.parametrize(
    ("fields", "told"),
    [
        ({"ready": 1}, "1 of 2 are ready"),
        ({"message": "health of web.1, 9 s of 300 s"}, "health of web.1, 9 s of 300 s"),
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


@pytest.mark.parametrize(
    "state", [{}, {"paused": True, "phase": "rolling"}, {"phase": "held"}, {"phase": "rolled_back"}]
)
def test_a_new_secret_waits_only_for_the_stale_replicas(state):
    def outcome(**repairs):
        service = view(done_in_ms=None, **state, **repairs)
        return rollout.is_done(service, 2, "put"), rollout.failure(service, 2, "put")

    assert outcome(repairing=0) == (True, None)
    assert outcome(repairing=1) == (False, None)
    stopping = replica_view("web", 0, state="stopping")
    assert outcome(repairing=0, replicas=[stopping]) == (False, None)
    assert outcome(repairing=0, replicas=[stopping | {"state": "unknown"}]) == (True, None)
    is_done, failure = outcome(repairing=1, repair_failure="web.0 on w1: exit code 1")
    assert (is_done, "web.0 on w1: exit code 1" in failure) == (False, True)


def test_a_failing_restart_fails_a_wait_unless_an_update_may_fix_it():
    failing = {"repairing": 1, "repair_failure": "web.0 on w1: exit code 1", "done_in_ms": None}
    assert rollout.failure(view(**failing))
    assert not rollout.failure(view(phase="rolling", **failing))

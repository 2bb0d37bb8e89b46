"""A cluster has not settled while any one thing is missing, and the timeout names that thing."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from zlayer_native.errors import CoreError
from zlayer_native.node.temporary.local_daemons import LocalServer, LocalWorker, RequestFailed
from zlayer_native.node.temporary.settling import LEVEL_MAX, wait_leader, wait_settled


class Worker(LocalWorker):
    is_up = True


class Server(LocalServer):
    """A server of a settled cluster of two, with one worker; it has no process and no socket."""

    is_up = is_active = True

    def __init__(self, folder: Path, node_id: int) -> None:
        super().__init__(f"s{node_id}", folder, folder / "log", ["127.0.0.1:1"] * 3)
        self.admin_token.write_text("secret")
        self.level = {"level": LEVEL_MAX, "held": False}
        self.status = {"node_id": node_id, "leader": 1, "feature_level": self.level}
        self.peer = {"id": 2, "role": "voter"}
        self.node = {"name": "w", "state": "Ready", "incarnation": "7", "inventory": {"os": "x"}}
        self.documents: dict[str, Any] = {
            "/health": {},
            "/api/v1/status": self.status,
            "/api/v1/raft/peers": {"items": [{"id": 1, "role": "leader"}, self.peer]},
            "/api/v1/cluster/nodes": {"items": [self.node]},
        }

    def send(self, method: str, path: str, **options: Any) -> bytes:
        if path not in self.documents:
            raise RequestFailed(f"{self.url}{path}: status 503")
        return json.dumps(self.documents[path]).encode()


@pytest.fixture
def two(tmp_path: Path) -> list[Server]:
    return [Server(tmp_path, 1), Server(tmp_path, 2)]


@pytest.fixture
def worker(tmp_path: Path) -> Worker:
    return Worker(tmp_path, "w", [], None)


@pytest.mark.parametrize(
    ("change", "missing"),
    [
        (lambda _, second: second.documents.pop("/health"), "s2 to answer"),
        (lambda _, second: second.documents.pop("/api/v1/status"), "an answer from .*/status"),
        (lambda _, second: second.status.update(leader=None), "a leader"),
        (lambda _, second: second.status.update(leader=2), "a leader"),
        (lambda first, _: first.peer.update(role="learner"), "s2 to vote"),
        (lambda first, _: first.peer.update(id=3), "s2 to vote"),
        (lambda _, second: second.level.update(level=LEVEL_MAX - 1), "feature level .* at s2"),
        (lambda _, second: second.node.update(name="other"), "w to be Ready"),
        (lambda _, second: second.node.update(state="Suspect"), "w to be Ready"),
        (lambda _, second: second.node.update(inventory=None), "w .* inventory, at s2"),
    ],
)
def test_a_timeout_names_the_missing_condition(
    two: list[Server], worker: Worker, change: Callable[[Server, Server], object], missing: str
):
    wait_settled(two, [worker], 0)
    change(*two)
    with pytest.raises(TimeoutError, match=f"waited 0 s for {missing}"):
        wait_settled(two, [worker], 0)


def test_a_level_that_is_held_or_capped_need_not_rise(two: list[Server]):
    two[1].level.update(level=2)
    wait_settled(two, [], 0, level=2)
    two[1].level.update(held=True)
    wait_settled(two, [], 0)


def test_the_node_of_an_earlier_process_does_not_count(two: list[Server], worker: Worker):
    worker.former = 7
    with pytest.raises(TimeoutError, match="w to be Ready"):
        wait_settled(two, [worker], 0)


def test_a_leader_that_is_paused_is_not_returned(two: list[Server]):
    assert wait_leader(two, 0) is two[0]
    two[0].is_active = False
    with pytest.raises(CoreError, match="a leader"):
        wait_leader(two, 0)

"""A node's report on its tunnels, and its choice of targets."""

import asyncio
import json
from unittest.mock import Mock

import pytest

from tests.patience import PATIENCE
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.network.hub import Outcome
from zlayer_native.replicas.network.map_poller import Keeper
from zlayer_native.replicas.network.reachability import network_report, without_targets_on

MAP = {
    "newest_fence": 7,
    "no_tunnel": [9],
    "replicas": [],
    "peers": [
        {"id": number, "node": {"hub": hub}, "replicas": [f"on-{hub}"]}
        for number, hub in enumerate("abc", 1)
    ],
    "services": [{"targets": ["on-a", "on-b"], "standby": ["on-c"]}],
}


@pytest.mark.parametrize(
    ("avoided", "targets"), [("a", ["on-b"]), ("ab", ["on-c"]), ("abc", ["on-a", "on-b"])]
)
def test_targets_behind_dead_tunnels_are_used_only_if_there_are_no_others(avoided, targets):
    assert without_targets_on({*avoided}, MAP)["services"][0]["targets"] == targets


def test_the_report_tells_dead_tunnels_from_unconfirmed_ones():
    report = network_report(MAP, {"a": 0, "b": 100})
    assert report == {"newest_fence": 7, "unconfirmed": [1], "silent": [9, 2]}
    assert network_report({"peers": [{"node": {"hub": "a"}}]}, {"a": 0}) is None


async def test_a_peer_stays_avoided_until_it_answers_across_a_restart_without_servers(tmp_path):
    session = Mock(servers=())
    session.client().replica_material = lambda *_: asyncio.Event().wait()
    saved = [{"map": MAP, "needed": {}}]

    async def targets_in_two_rounds(unanswered):
        loop, rounds = asyncio.get_running_loop(), asyncio.Queue()

        def apply(wanted, *_, **__):
            saved.append(json.loads(json.dumps(wanted)))
            loop.call_soon_threadsafe(rounds.put_nowait, wanted["map"]["services"][0]["targets"])
            return Outcome(unanswered=unanswered)

        keeper = Keeper(session, GuardDriver(tmp_path, 1000), Mock(adopt=saved.pop, apply=apply))
        try:
            return [await asyncio.wait_for(rounds.get(), PATIENCE) for _ in range(2)]
        finally:
            await keeper.close()

    assert await targets_in_two_rounds({"a": 100}) == [["on-a", "on-b"], ["on-b"]]
    assert await targets_in_two_rounds({"a": 0}) == [["on-b"], ["on-b"]]
    assert await targets_in_two_rounds({}) == [["on-b"], ["on-a", "on-b"]]

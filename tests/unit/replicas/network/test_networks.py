"""The runner's side of private networks, with a map that the test hands out."""

import asyncio
import json
import time
from unittest.mock import Mock

import pytest

from tests.patience import PATIENCE
from tests.unit.replicas.fake_session import replica
from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.network import map_poller
from zlayer_native.replicas.network.hub import Outcome
from zlayer_native.replicas.network.networks import Networks


async def test_a_fixed_port_waits_until_the_map_no_longer_publishes_it(tmp_path):
    pages, session, driver = asyncio.Queue(), Mock(servers=()), GuardDriver(tmp_path, 1000)
    session.client().replica_material = lambda *_: pages.get()
    networks = Networks(session, driver, "")

    async def hand_out(digest, published):
        # Without addresses, no hub is made. A new fault wakes the runner.
        parts = {"node": None, "replicas": [], "faults": [[9, f"{digest}"]], "published": published}
        text = json.dumps(parts)
        driver.changed.clear()
        pages.put_nowait(f"{digest} {len(text)}\n{text}".encode())
        await asyncio.wait_for(driver.changed.wait(), PATIENCE)

    web = replica(1, exec=["serve"], ports={"http": 8080})
    await networks.follow(is_needed=True)
    try:
        await hand_out(1, [{"declared": {"port": 8080}, "is_inherited": False}])
        with pytest.raises(CannotStart, match="port 8080") as refusal:
            networks.check_ports(web)
        assert refusal.value.is_early
        await hand_out(2, [])
        networks.check_ports(web)
    finally:
        await networks.close()


async def test_replicas_report_a_map_that_no_server_confirms(tmp_path, monkeypatch):
    monkeypatch.setattr(map_poller, "CHECK_SECS", 0.01)
    monkeypatch.setattr(map_poller, "_RETRY_SECS", 0.01)
    monkeypatch.setattr(map_poller, "_STALE_SECS", 3600)
    clock = Mock(monotonic=lambda: time.monotonic() + clock.ahead, ahead=0)
    monkeypatch.setattr(map_poller, "time", clock)
    answers, session, driver = asyncio.Queue(), Mock(servers=()), GuardDriver(tmp_path, 1000)

    async def poll(*_):
        answer = await answers.get()
        answers.task_done()
        if isinstance(answer, Exception):
            raise answer
        return answer

    async def faults_after(answer, seconds=0):
        driver.changed.clear()
        answers.put_nowait(answer)
        await asyncio.wait_for(answers.join(), PATIENCE)
        clock.ahead += seconds
        await asyncio.wait_for(driver.changed.wait(), PATIENCE)
        return following.faults

    session.client().replica_material = poll
    hub = Mock(adopt=lambda: None, apply=Mock(return_value=Outcome(faults={3: "no tunnel"})))
    following = map_poller.Keeper(session, driver, hub)
    text = json.dumps({"replicas": [{"fence": 1}, {"fence": 3}], "ingresses": [2]})
    try:
        assert await faults_after(f"7 {len(text)}\n{text}".encode()) == {3: "no tunnel"}
        faults = await faults_after(ZLayerError("too many calls"), seconds=3601)
        assert "may be out of date: too many calls" in faults[1]
        assert (faults[2], faults[3]) == (faults[1], "no tunnel")
        assert await faults_after(b"") == {3: "no tunnel"}
    finally:
        await following.close()

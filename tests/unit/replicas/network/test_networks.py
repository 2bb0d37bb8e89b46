"""The runner's side of private networks, with a map that the test hands out."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import Mock

import pytest

from tests.patience import PATIENCE
from tests.unit.replicas.fake_session import replica
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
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

"""Listeners whose addresses can't be used at first."""

import asyncio
import errno
import socket

import httpx
from starlette.applications import Starlette

from zlayer_native.node.config import Config
from zlayer_native.node.daemon import late_addresses, notify
from zlayer_native.node.serving import api_ports
from zlayer_native.node.serving.http.placement import Placement


async def test_a_server_of_a_known_cluster_waits_for_its_address(tmp_path, monkeypatch):
    said, stopping = [], asyncio.Event()

    def bind_all(host, port):
        if len(said) < 2:
            raise OSError(errno.EADDRNOTAVAIL, "not yet")
        return [socket.socket()]

    monkeypatch.setattr(late_addresses, "bind_all", bind_all)
    monkeypatch.setattr(late_addresses, "_RETRY_SECS", 0.001)
    monkeypatch.setattr(notify, "status", said.append)
    new = Config(data_dir=tmp_path, http={"bind": "192.0.2.1:3669"})
    known = new.model_copy(update={"cluster_id": "abc"})
    assert await late_addresses.wait_for_addresses(new, stopping)
    assert said == [], "a first start fails instead"
    assert await late_addresses.wait_for_addresses(known, stopping)
    assert ["waiting for the address 192.0.2.1:3669" in line for line in said] == [True, True]
    said.clear()
    stopping.set()
    assert not await late_addresses.wait_for_addresses(known, stopping)


async def test_the_api_serves_at_api_addr_once_that_is_possible(tmp_path, monkeypatch):
    monkeypatch.setattr(api_ports, "_RETRY_SECS", 0.001)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        placement = Placement(bind="127.0.0.1:0", api_addr=address, extra=address)
        monkeypatch.setattr(Placement, "of", lambda _: placement)
        ports = api_ports.ApiPorts.open(Config(data_dir=tmp_path, http={"bind": placement.bind}))
    ports.listener.start(Starlette())
    try:
        assert f"can't listen at {address}" in ports.notes()[0]
        assert ports.address == address, "the other servers are not told of another one"
        await ports.keep_trying(lambda _: None)
        async with httpx.AsyncClient(trust_env=False) as client:
            assert (await client.get(f"http://{address}/")).status_code == 404
        assert ports.notes() == []
    finally:
        await ports.listener.stop()

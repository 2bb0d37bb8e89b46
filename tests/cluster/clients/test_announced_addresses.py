"""A client moves between servers whose host names lead nowhere."""

import asyncio
import contextlib
import platform

import pytest

import zlayer_native as zl
from tests.clusters import share_authority
from tests.patience import PATIENCE, patient
from tests.ports import free_port
from zlayer_native.enrollment.server_list import ServerList

pytestmark = pytest.mark.cluster

#: The servers listen only on IPv4, so this stands for a name that a client can't dial.
HOST_NAME = "[::1]"


async def test_a_client_learns_the_hosts_of_the_peers_and_their_names(tmp_path, monkeypatch):
    monkeypatch.setattr(platform, "node", lambda: HOST_NAME)
    ports = {number: free_port() for number in (1, 2, 3)}
    peers = [
        {"id": n, "raft_addr": f"127.0.0.1:{free_port()}", "api_addr": f"127.0.0.1:{free_port()}"}
        for n in ports
    ]
    announced = [f"{host}:{port}" for port in ports.values() for host in ("127.0.0.1", HOST_NAME)]
    share_authority([tmp_path / str(number) for number in ports])
    async with contextlib.AsyncExitStack() as exits:
        servers = []
        for number, port in ports.items():
            cluster = {"mode": "worker-tier", "role": "server", "node_id": number, "peers": peers}
            cluster = patient(cluster | {"worker_grpc_addr": f"0.0.0.0:{port}"})
            opening = zl.Cluster.open({"data_dir": tmp_path / str(number), "cluster": cluster})
            servers.append(await exits.enter_async_context(opening))
        await servers[0].wait_ready(PATIENCE)
        token = await servers[0].tokens.create(role="client", allow=["kv:rw:app/"])
        assert list(token.join_addresses[:2]) == announced[:2]

        (tmp_path / "token").write_text(token.token)
        options = {"token_file": tmp_path / "token", "data_dir": tmp_path / "client"}
        async with zl.Client(servers=announced[:1], **options) as client:
            await client.values.put("app/a", "1")
            learned = ServerList(tmp_path / "client/client/identity")
            async with asyncio.timeout(PATIENCE):
                while learned.read() != announced:  # noqa: ASYNC110 - there is no event for it
                    await asyncio.sleep(0.1)
            await servers[0].close()
            assert (await client.values.get("app/a")).value == b"1"

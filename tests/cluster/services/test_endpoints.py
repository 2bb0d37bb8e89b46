"""Addresses and endpoints in the modes whose servers run the replicas themselves."""

import asyncio
import contextlib
import pickle

import pytest

from tests.clusters import configs
from tests.harness import end_guards
from tests.ports import free_ports_for_replicas
from zlayer_native import Cluster, ServicesConfig
from zlayer_native.errors import InvalidRequest

pytestmark = pytest.mark.cluster

_WEB = {
    "name": "web",
    "kind": "per_node",
    "exec": ["sh", "-c", "echo $WHERE; exec sleep 600"],
    "env": {"WHERE": "${REPLICA_ADDRESS}:${PORT_HTTP}"},
    "ports": {"http": "auto", "admin": "auto"},
}


@pytest.mark.parametrize("mode", ["single-node", "raft", "static"])
async def test_every_server_reports_the_endpoints_that_the_replicas_were_given(mode, tmp_path):
    async with contextlib.AsyncExitStack() as exits:
        exits.callback(end_guards, tmp_path)
        clusters = []
        for number, config in enumerate(configs(mode, tmp_path)):
            services = ServicesConfig(ports=free_ports_for_replicas(), stop_timeout=0)
            more = {"services": services, "advertise": "fd00::7" if number == 1 else None}
            opening = Cluster.open(config.model_copy(update=more))
            clusters.append(await exits.enter_async_context(opening))
        for cluster in clusters:
            await cluster.wait_ready(timeout=60)
        last = clusters[-1]
        await last.services.apply(_WEB)  # Before the nodes have said that they take replicas.
        for cluster in clusters:
            async for found in cluster.services.watch_endpoints("web", "http"):
                if len(found) == len(clusters):
                    break
        addresses = ["127.0.0.1", "fd00::7", "127.0.0.1"][: len(clusters)]
        assert [node.address for node in await last.nodes()] == addresses
        assert await last.services.endpoints("web", "http") == found
        with pytest.raises(InvalidRequest, match="several ports: choose one of admin, http"):
            await last.services.endpoints("web")

        replicas = (await last.services.get("web")).replicas
        assert sorted(one.address for one in replicas) == sorted(addresses)
        assert pickle.loads(pickle.dumps(replicas)) == replicas
        unheard = {f"{one.address}:{one.port}" for one in found}
        async with asyncio.timeout(60):
            async for line in last.services.logs("web", follow=True):
                unheard.discard(line.text.strip())
                if not unheard:
                    break
        assert sum(str(one).startswith("[fd00::7]:") for one in found) == addresses.count("fd00::7")

        # Each server now keeps a copy of the service. A read still shows what was acknowledged.
        for cluster in clusters:
            await last.services.stop("web")
            assert await cluster.services.endpoints("web", "http") == ()
            await last.services.start("web")
            # Polled, because `services.wait` may return late enough to hide a copy that lags.
            serving = 0
            async with asyncio.timeout(60):
                while serving < len(clusters):
                    await asyncio.sleep(0.01)
                    serving = (await last.services.get("web")).serving
            found = await cluster.services.endpoints("web", "http")
            assert len(found) == len(clusters)

        watch = last.services.watch_endpoints("web", "http")
        assert await anext(watch) == found
        # A server's copy of the services may lag, but it never denies one that was acknowledged.
        for number, cluster in enumerate(clusters * 3):
            await last.services.apply({**_WEB, "name": f"new{number}", "select": "no=node"})
            assert await cluster.services.endpoints(f"new{number}", "http") == ()
        await last.services.remove("web")
        assert await anext(watch) == ()

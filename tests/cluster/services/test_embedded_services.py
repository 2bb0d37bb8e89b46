"""Services in a cluster that is embedded in programs: real guards and processes, no daemon."""

import contextlib
import json
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import httpx
import psutil
import pytest

from tests.clusters import configs
from tests.harness import end_guards, guards
from tests.patience import PATIENCE
from tests.ports import free_port
from zlayer_native import (
    Cluster,
    Config,
    Replica,
    RolloutFailed,
    Service,
    ServiceNotFound,
    ServicesConfig,
    blocking,
)

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


QUICK = {"healthy_for": "100ms"}
WEB = {
    "name": "web",
    "replicas": 2,
    "exec": [sys.executable, "-um", "http.server", "--bind", "127.0.0.1", "${PORT_HTTP}"],
    "ports": {"http": "auto"},
    "health": {"http": "/", "every": "100ms"},
    "update": QUICK,
}


@pytest.fixture(autouse=True)
def _guards_end(tmp_path: Path) -> Iterator[None]:
    yield
    # A guard closes its connection before it exits. One that is only idle stays much longer.
    psutil.wait_procs(guards(tmp_path), 10)
    left = guards(tmp_path)
    end_guards(tmp_path)
    assert left == [], "a guard outlives its program"


def with_port(config: Config) -> Config:
    """The same with room for one replica that has a port."""
    port = free_port()
    services = ServicesConfig(ports=f"{port}-{port}", stop_timeout=0)
    return config.model_copy(update={"services": services})


@pytest.fixture
async def clusters(tmp_path: Path) -> AsyncIterator[list[Cluster]]:
    async with contextlib.AsyncExitStack() as exits:
        found = [
            await exits.enter_async_context(Cluster.open(with_port(config)))
            for config in configs("raft", tmp_path)
        ]
        for cluster in found:
            await cluster.wait_ready(PATIENCE)
        yield found


async def answers(replica: Replica) -> bool:
    async with httpx.AsyncClient() as client:
        answer = await client.get(f"http://127.0.0.1:{replica.ports['http']}/", timeout=PATIENCE)
    return answer.status_code == 200


async def test_any_embedded_node_can_run_services_across_the_cluster(
    clusters: list[Cluster],
) -> None:
    first, *others = clusters
    await first.services.apply(WEB)
    web = await others[0].services.wait("web", PATIENCE)
    assert len({replica.node_id for replica in web.replicas}) == 2
    assert [await answers(replica) for replica in web.replicas] == [True, True]
    async for line in others[1].services.logs("web", follow=True):
        if "GET / " in line.text:  # Of the probe, or of this test.
            assert line.replica.startswith("web.")
            break

    # What does not serve is rolled back, and what served goes on.
    silent = {"exec": ["/bin/sleep", "1000"], "update": {**QUICK, "healthy_within": "5s"}}
    broken = await first.services.apply(Service(**WEB | silent))
    with pytest.raises(RolloutFailed) as failed:
        await first.services.wait(broken, PATIENCE)
    assert failed.value.phase == "rolled_back"

    # What runs on a drained node moves to the one that has none.
    gone = web.replicas[0].node_id
    await others[0].drain(gone, timeout=PATIENCE)
    moved = (await first.services.get("web")).replicas
    assert gone not in {replica.node_id for replica in moved}
    nodes = {node.id: (node.state, node.replicas) for node in await first.nodes()}
    assert nodes[gone] == ("Draining", 0)
    await others[0].undrain(gone)
    scaled = await first.services.scale("web", by=1)
    assert len((await first.services.wait(scaled, PATIENCE)).replicas) == 3

    await first.services.remove("web")
    with pytest.raises(ServiceNotFound):
        await first.services.wait("web", PATIENCE)


def test_the_blocking_api_runs_services_too(tmp_path: Path) -> None:
    script = "import time; print('here', flush=True); time.sleep(1000)"
    job = {"name": "job", "exec": [sys.executable, "-c", script], "select": "zone=a"}
    service, config = tmp_path / "job.json", tmp_path / "cluster.json"
    service.write_text(json.dumps({**job, "update": QUICK}))
    config.write_text(json.dumps({"data_dir": str(tmp_path / "data")}))
    with blocking.Cluster.open(config) as cluster:
        cluster.wait_ready(PATIENCE)
        cluster.label(cluster.node_id, {"zone": "a"})
        assert cluster.services.apply(service).is_new
        (replica,) = cluster.services.wait("job", PATIENCE).replicas
        assert (replica.node_id, replica.state) == (cluster.node_id, "healthy")
        lines = cluster.services.logs("job", follow=True)
        assert next(line.text for line in lines if line.stream == "stdout") == "here"
        cluster.cordon(cluster.node_id)
        (why,) = cluster.services.explain("job")
        assert (why.reason, why.node_id) == ("cordoned", cluster.node_id)
        cluster.services.wait(cluster.services.stop("job"), PATIENCE)

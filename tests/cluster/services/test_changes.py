"""Concurrent changes of a service are serialized, and survive a change of leader."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.membership.voters import Voters
from tests.cluster.support.servers import OneServer
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

WEB = "/api/v1/services/web"
UNPLACED = {"name": "web", "replicas": 0, "exec": ["sleep", "600"], "select": "absent=yes"}
MANY = [20, pytest.param(1_000, marks=pytest.mark.slow)]


def apply(server: OneServer, service: dict[str, object]) -> None:
    def is_taken() -> bool:
        return server.client.put(WEB, json=service).is_success

    eventually(is_taken, within=PATIENCE, what="the service is declared")


def add_one(server: OneServer) -> None:
    response = server.client.post(f"{WEB}/scale", json={"by": 1}, timeout=120)
    assert response.is_success, response.text


async def add_one_on_a_new_connection(server: OneServer) -> bytes:
    """Returns the status. httpx takes minutes to manage a pool of 1,000 connections."""
    host, port = server.http.rsplit(":", 1)
    body = json.dumps({"by": 1})
    reader, writer = await asyncio.open_connection(host, int(port))
    with closing(writer):
        writer.write(
            f"POST {WEB}/scale HTTP/1.1\r\nHost: {server.http}\r\n"
            f"Authorization: {server.client.headers['authorization']}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
        )
        return (await reader.readline()).split()[1]


@pytest.fixture(scope="module")
def voters(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Voters]:
    with closing(Voters(tmp_path_factory.mktemp("voters"), 3)) as found:
        found.form()
        yield found


@pytest.mark.parametrize("count", MANY)
async def test_concurrent_scales_of_a_program_all_count(tmp_path: Path, count: int) -> None:
    config = tmp_path / "node.json"
    config.write_text(json.dumps({"data_dir": str(tmp_path / "data")}))
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready(timeout=PATIENCE)
        await cluster.services.apply(UNPLACED)
        await asyncio.gather(*(cluster.services.scale("web", by=1) for _ in range(count)))
        assert (await cluster.services.get("web")).wanted == count


@pytest.mark.parametrize("count", MANY)
async def test_concurrent_scales_through_a_follower_all_count(voters: Voters, count: int) -> None:
    follower = voters.follower()
    apply(follower, UNPLACED)
    statuses = await asyncio.gather(*(add_one_on_a_new_connection(follower) for _ in range(count)))
    assert set(statuses) == {b"200"}
    assert follower.get(WEB)["wanted"] == count


def test_a_scale_does_not_wait_for_the_dead_leaders_replica(voters: Voters) -> None:
    leader = voters.leader()
    web = {"name": "web", "replicas": 3, "exec": ["sleep", "600"], "update": {"healthy_for": "0s"}}

    def is_done() -> bool:
        found = leader.get(WEB)
        nodes = {each["node_id"] for each in found["replicas"] if each["state"] == "healthy"}
        return nodes == {1, 2, 3} and found["phase"] == "done"

    # One a node at first: a server that is ready late would otherwise get none.
    for most in (1, 2):
        apply(leader, {**web, "place": {"max_per_node": most}})
        eventually(is_done, within=PATIENCE, what="a replica runs on each server")
    before = {each["fence"] for each in leader.get(WEB)["replicas"]}
    other = voters.follower()
    leader.kill()
    voters.leader()
    add_one(other)
    after = other.get(WEB)["replicas"]
    assert len(after) == 4
    assert before < {each["fence"] for each in after}, "nothing was stopped"
    voters.restart(leader)
    assert other.cli("service", "rm", "web", "--yes", "--wait").returncode == 0


@pytest.mark.parametrize(
    "through", [2, *(pytest.param(node, marks=pytest.mark.slow) for node in (1, 3))]
)
def test_no_change_is_refused_while_the_lowest_static_node_returns(
    tmp_path: Path, through: int
) -> None:
    # Probes are further apart than a request waits for a leader.
    with closing(StaticNodes(tmp_path, interval=8, threshold=24)) as nodes:
        nodes.form()
        apply(nodes[1], UNPLACED)
        assert nodes[1].process is not None
        nodes[1].process.terminate()
        nodes.wait_leader(nodes[2], 2)
        nodes.restart(nodes[1])
        added = 0

        def is_back() -> bool:
            nonlocal added
            add_one(nodes[through])
            added += 1
            return all(node.status()["leader"] == 1 for node in nodes.all)

        eventually(is_back, within=PATIENCE, what="all follow node 1")
        assert nodes[1].get(WEB)["wanted"] == added

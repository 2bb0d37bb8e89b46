"""A service's artifact is available in each mode after the servers that received it are lost."""

import asyncio
import json
import os
import shutil
from contextlib import closing
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.artifacts.shipping import apply, program, wait_copies, wait_started
from tests.cluster.membership.growing import Growing
from tests.cluster.membership.voters import Voters
from tests.cluster.support.servers import OneServer, Servers, servers
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import end_guards, eventually
from tests.patience import PATIENCE
from zlayer_native.client.http.artifacts import upload
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.target import Secret, parse_address

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

DURING, AFTER = "during the upload", "after apply"
#: Twenty rounds of each. All but the first are slow.
_ALL = [(moment, number) for moment in (DURING, AFTER) for number in range(20)]
ROUNDS = [_ALL[0], *(pytest.param(*one, marks=pytest.mark.slow) for one in _ALL[1:])]


def destroy(server: OneServer) -> None:
    if server.is_up:
        server.kill()
        shutil.rmtree(server.data)


def api_of(cluster: Servers, first: OneServer) -> Api:
    made = first.client.post("/api/v1/cluster/api-tokens", json={"name": "a", "scope": "operate"})
    secret = made.json()["secret"]

    def is_known() -> bool:
        headers = {"Authorization": f"Bearer {secret}"}
        answers = (one.client.get("/api/v1/whoami", headers=headers) for one in cluster.all)
        return all(answer.is_success for answer in answers)

    eventually(is_known, within=PATIENCE, what="all servers know the token")
    addresses = [parse_address(server.url) for server in (first, *cluster.others(first))]
    return Api(addresses, Secret(secret, "the test"), timeout=PATIENCE)


@pytest.mark.parametrize(("moment", "number"), ROUNDS)
def test_a_service_starts_although_the_leader_and_its_disk_are_lost(
    tmp_path: Path, moment: str, number: int
) -> None:
    file, packed = program(tmp_path, "app")
    with servers(tmp_path) as cluster:
        leader, token = cluster.leader(), cluster.token()
        if moment == DURING:
            # Each round loses the leader after another number of chunks.
            fatal = (number % 4) << 20
            with api_of(cluster, leader) as api:
                assert upload(api, packed, lambda sent: destroy(leader) if sent > fatal else None)
            assert not leader.is_up
            assert "uploaded" not in apply(cluster.leader(), file)
        else:
            apply(leader, file)
            destroy(leader)
        shutil.rmtree(packed.source)
        cluster.start_worker("worker", token)
        wait_started(tmp_path, "app")


@pytest.mark.slow
def test_artifacts_outlive_the_replacement_of_every_server(tmp_path: Path) -> None:
    file, packed = program(tmp_path, "app")
    with closing(Growing(tmp_path)) as growing:
        first = growing.start()
        apply(first, file)
        growing.join(2)
        growing.wait_voters(first, [1, 2, 3])
        new = growing.servers[1:]
        removed = new[0].cli("raft", "remove", "1", "-y")
        assert removed.returncode == 0, removed.stderr
        destroy(first)
        wait_copies(new, packed)


@pytest.mark.slow
@pytest.mark.parametrize("mode", [Voters, StaticNodes])
def test_a_server_that_was_down_fetches_the_artifact_and_runs_it(
    tmp_path: Path, mode: type[Servers]
) -> None:
    file, packed = program(tmp_path, "app", kind="per_node")
    with closing(mode(tmp_path, 3)) as cluster:
        cluster.form()
        assert cluster[3].process is not None
        cluster[3].process.terminate()
        cluster.leader()
        apply(cluster[2], file)
        wait_started(tmp_path, "app")
        cluster.restart(cluster[3])
        wait_copies(cluster.all, packed)


async def test_a_program_ships_a_folder_to_its_single_node(tmp_path: Path) -> None:
    file, packed = program(tmp_path, "app")
    config = tmp_path / "node.json"
    config.write_text(json.dumps({"data_dir": str(tmp_path / "data")}))
    try:
        async with zl.Cluster.open(config) as cluster:
            await cluster.wait_ready(timeout=PATIENCE)
            await cluster.services.apply(file, dry_run=True)
            assert not (tmp_path / "data/artifacts" / packed.sha256).exists()
            await cluster.services.apply(file)
            await asyncio.to_thread(wait_started, tmp_path, "app")
            (tmp_path / "app/.env").write_text("DB_PASSWORD=open-sesame\n")
            with pytest.raises(zl.ConfigError, match=r"credentials: \.env"):
                await cluster.services.apply(file, dry_run=True)
            (tmp_path / "app/.env").unlink()
            os.truncate(tmp_path / "app/data", 1 << 40)
            with pytest.raises(zl.ArtifactError, match=r"max_size .* largest in .*app: data \("):
                await cluster.services.apply(file)
    finally:
        end_guards(tmp_path)

"""API tokens work at every server, and the CA is rotated without losing a member."""

import json
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from tests.cluster.support.servers import OneServer, Servers, servers
from tests.harness import NO_CAS, eventually
from tests.patience import PATIENCE

pytestmark = pytest.mark.cluster


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with servers(tmp_path_factory.mktemp("secrets")) as cluster:
        yield cluster


def answers(servers: list[OneServer], secret: str) -> set[int]:
    """The statuses with which these servers answer a reader with this secret."""
    headers = {"Authorization": f"Bearer {secret}"}
    paths = (f"{server.url}/api/v1/cluster/nodes" for server in servers)
    return {
        httpx.get(path, headers=headers, timeout=PATIENCE, verify=NO_CAS).status_code
        for path in paths
    }


def test_an_api_token_works_at_every_server_until_it_is_revoked(running: Servers) -> None:
    for server in running.all:
        own = server.admin_token.read_text().strip()
        eventually(
            lambda own=own: answers(running.all, own) == {200}, within=PATIENCE, what="all know it"
        )
    running.leader()
    asked = running[1].cli("api-token", "create", "grafana", "--scope", "read")
    assert asked.returncode == 0, asked.stderr
    secret = asked.stdout.strip()
    eventually(lambda: answers(running.all, secret) == {200}, within=PATIENCE, what="it is known")
    running.leader()
    assert running[2].cli("api-token", "revoke", "grafana").returncode == 0
    eventually(lambda: answers(running.all, secret) == {401}, within=PATIENCE, what="it is refused")


def test_every_server_lists_the_certificates_of_all_servers(running: Servers) -> None:
    running.leader()
    failed = [server.metric("zlayer_raft_handshakes_failed_total") for server in running.all]
    for server in running.all:
        listed = server.cli("cert", "ls", "-o", "json")
        assert listed.returncode == 0, listed.stderr
        items = json.loads(listed.stdout)["items"]
        assert {each["error"] for each in items} == {""}
        ends = {(each["kind"], each["id"]): each["not_after_ms"] for each in items}
        assert ends.keys() == {
            ("ca", None), ("join", server.node_id), *(("server", each) for each in (1, 2, 3)),
        }  # fmt: skip
        own_ms = server.metric("zlayer_certificate_server_expires_seconds") * 1000
        assert own_ms == ends["server", server.node_id]
    # Nobody counts a look as a failed handshake.
    now = [server.metric("zlayer_raft_handshakes_failed_total") for server in running.all]
    assert now == failed


@pytest.mark.timeout(600)
def test_s15_the_ca_is_replaced_while_a_leader_dies_and_a_worker_is_off(running: Servers) -> None:
    token = running.token(uses=2)
    workers = {name: running.start_worker(name, token) for name in ("a", "b")}

    def ready() -> dict[str, int]:
        items = running.leader().get("/api/v1/cluster/nodes")["items"]
        return {node["name"]: node["id"] for node in items if node["state"] == "Ready"}

    eventually(lambda: ready().keys() == {"a", "b"}, within=PATIENCE, what="both are there")
    ids = ready()
    workers["b"].terminate()
    before = signing(running[1])
    assert running[1].cli("ca", "rotate", "--spread", "0").returncode == 0

    eventually(
        lambda: missing(running.leader()) == [ids["b"]], within=PATIENCE, what="b alone is missing"
    )
    leader = running.leader()
    leader.kill()
    running.start_worker("b", None)
    running.restart(leader)
    for server in running.all:
        eventually(
            lambda server=server: has_only_another_ca(server, before),
            within=3 * PATIENCE,  # An election, and two stages.
            what=f"server {server.node_id} trusts only another CA",
        )
    eventually(lambda: ready() == ids, within=PATIENCE, what="both are there, as the same nodes")
    # Who comes later is let in by the new one.
    running.start_worker("c", running.token())
    eventually(lambda: "c" in ready(), within=PATIENCE, what="a new worker")


def ca(server: OneServer) -> dict[str, Any]:
    done = server.cli("ca", "status", "-o", "json")
    assert done.returncode == 0, done.stderr
    answer: dict[str, Any] = json.loads(done.stdout)
    return answer


def signing(server: OneServer) -> str:
    return next(each["fingerprint"] for each in ca(server)["certificates"] if each["signs"])


def has_only_another_ca(server: OneServer, before: str) -> bool:
    """A server drops the old CA within a second after its log has ended the rotation."""
    found = ca(server)
    trusted = [each["fingerprint"] for each in found["certificates"]]
    return found["rotation"] is None and len(trusted) == 1 and trusted != [before]


def missing(server: OneServer) -> list[int]:
    rotation = ca(server)["rotation"]
    if rotation is None or rotation["missing"]["servers"]:
        return []
    nodes: list[int] = rotation["missing"]["nodes"]
    return nodes


def test_the_command_for_a_new_machine_names_every_server(running: Servers) -> None:
    def names_all() -> bool:
        printed = running[1].cli("token", "create").stdout
        return all(f"--server {server.workers}" in printed for server in running.all)

    running.leader()
    eventually(names_all, within=PATIENCE, what="all servers are named")

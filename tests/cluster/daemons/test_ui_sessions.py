"""`zlayerd ui` and the dashboard's routes on real servers, of which one dies."""

import json
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.cluster.support.servers import OneServer, servers
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native._bridge.version import VERSION

pytestmark = pytest.mark.cluster

SIGN_IN = "/api/v1/sign-in"


def sign_in(server: OneServer, *options: str) -> dict[str, str]:
    """Does what the page does with the link; returns the session's header."""
    done = server.cli("ui", "--no-open", *options)
    assert (done.returncode, done.stderr) == (0, "")
    page, _, code = done.stdout.strip().partition("#code=")
    assert page == f"{server.url}/ui/"
    with httpx.Client(base_url=server.url, trust_env=False, timeout=PATIENCE) as browser:
        assert "<html" in browser.get(page).text
        secret = browser.post(SIGN_IN, json={"code": code}).json()["secret"]
    return {"authorization": f"Bearer {secret}"}


def check_links_behind_a_balancer(maker: OneServer, other: OneServer) -> str:
    """A link works at any server, and once in all. Returns the code of an unused one."""

    def new_code() -> str:
        return maker.client.post("/api/v1/sign-in/codes", json={}).json()["code"]

    code = new_code()
    used = [one.client.post(SIGN_IN, json={"code": code}) for one in (other, maker, other)]
    assert [answer.status_code for answer in used] == [200, 401, 401]
    return new_code()


def check_link_of_a_dead_server(code: str, maker: OneServer, other: OneServer) -> None:
    said = other.client.post(SIGN_IN, json={"code": code}).json()["detail"]
    assert said == f"server {maker.node_id} made this link, and does not answer"


def scope_at(server: OneServer, session: dict[str, str]) -> str | None:
    return server.client.get("/api/v1/whoami", headers=session).json().get("scope")


def check_replicas(node: OneServer) -> None:
    """Runs a replica on each of three nodes, looks at them, and removes them."""
    base, path = "/api/v1/dashboard", "/api/v1/services/web"
    talk = ["sh", "-c", "yes $(printf %099d 0) | head -n 10000; exec sleep 600"]
    service = {"exec": talk, "replicas": 3, "place": {"max_per_node": 1}}
    eventually(lambda: node.client.put(path, json=service).is_success, within=PATIENCE, what="put")

    def on_node() -> list[tuple[str, str]]:
        found = node.client.get(f"{base}/nodes/3/replicas").json().get("items", [])
        return [(one["service"], one["state"]) for one in found]

    def healthy() -> Any:
        found = node.get(f"{base}/services/web", state="healthy", limit=2)
        return found if found["total"] == 3 else None

    eventually(lambda: on_node() == [("web", "healthy")], within=PATIENCE, what="it is listed")
    web = eventually(healthy, within=PATIENCE, what="all are healthy")
    assert (len(web["replicas"]), web["next_offset"]) == (2, 2)
    assert web["by_version"] == [{"version": 1, "replicas": 3, "healthy": 3}]

    cursors, characters = "", 0

    def has_all_output() -> bool:
        nonlocal cursors, characters
        part = node.get(f"{path}/logs", brief=True, cursors=cursors)
        new = sum(len(one["text"]) for one in part["items"] if one["stream"] == "stdout")
        assert new <= 208 << 10
        cursors, characters = part["cursors"], characters + new
        return characters == 3_000_000

    eventually(has_all_output, within=PATIENCE, what="all output has come in brief parts")
    node.client.delete(path).raise_for_status()
    eventually(
        lambda: node.client.get(path).status_code == 404 and not on_node(),
        within=PATIENCE,
        what="all are gone",
    )


@pytest.mark.timeout(300)
def test_a_session_continues_at_another_server_when_the_leader_dies(tmp_path: Path) -> None:
    with servers(tmp_path) as cluster:
        leader = cluster.leader()
        other = cluster.others(leader)[0]
        page = sign_in(leader) | {"origin": leader.url}
        assert other.url in leader.get("/api/v1/dashboard/summary")["other_urls"]
        assert other.url in leader.client.get("/ui/").headers["content-security-policy"]
        eventually(lambda: scope_at(other, page), within=PATIENCE, what="it knows the token")
        unused = check_links_behind_a_balancer(leader, other)

        headers = page | {"accept": "text/event-stream"}
        with (
            other.new_client(PATIENCE) as client,
            client.stream("GET", "/api/v1/dashboard/stream", headers=headers) as stream,
        ):
            assert stream.headers["access-control-allow-origin"] == leader.url
            lines = (line for line in stream.iter_lines() if line.startswith("data: "))
            summaries = (json.loads(line[6:])["summary"] for line in lines)
            next(summaries)
            leader.kill()

            def declared() -> bool:
                service = {"exec": ["true"], "replicas": 0}
                return client.put("/api/v1/services/web", json=service, headers=page).is_success

            eventually(declared, within=PATIENCE, what="the next leader takes a change")
            summary = next(one for one in summaries if (one["services"] or {}).get("total"))
            assert summary["status"]["leader"] != leader.node_id
        check_link_of_a_dead_server(unused, leader, other)


@pytest.mark.timeout(300)
def test_static_nodes_show_their_replicas_and_unreachable_peers(tmp_path: Path) -> None:
    nodes = StaticNodes(tmp_path, threshold=10)

    def views() -> list[Any]:
        return [peer.get("view") for peer in nodes[2].get("/api/v1/raft/peers")["items"]]

    try:
        nodes.form()
        session = sign_in(nodes[1], "--read-only")
        whole = [{"leader": 1, "misses": []}] * 3
        eventually(lambda: views() == whole, within=PATIENCE, what="all see all")
        eventually(lambda: scope_at(nodes[2], session) == "read", within=PATIENCE, what="valid")
        check_replicas(nodes[2])
        unused = check_links_behind_a_balancer(nodes[1], nodes[2])
        assert {peer["version"] for peer in nodes[2].get("/api/v1/raft/peers")["items"]} == {
            VERSION
        }
        nodes[1].kill()
        check_link_of_a_dead_server(unused, nodes[1], nodes[2])
        rest = [None, *[{"leader": 2, "misses": [1]}] * 2]
        eventually(lambda: views() == rest, within=PATIENCE, what="both miss the first")
        assert scope_at(nodes[2], session) == "read"
        assert nodes[2].get("/api/v1/dashboard/summary")["mode"] == "static"
        # A missed probe shows at once; the node's state is recorded after it.
        eventually(
            lambda: nodes[2].get("/api/v1/dashboard/map")["states"][0] == "U",
            within=PATIENCE,
            what="the map shows the first as Unreachable",
        )
    finally:
        nodes.close()

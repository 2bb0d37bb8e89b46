"""The manual's table of the consistency of reads, against real servers."""

import json
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

from tests.cluster.support.servers import OneServer, Servers, servers
from tests.harness import end_guards, eventually
from tests.patience import PATIENCE
from zlayer_native.api.document import PATH

pytestmark = pytest.mark.cluster

_MANUAL = Path(__file__).parents[3] / "docs/reference/http.md"
_HEADER = "zlayer-consistency"
_FRESH = {"consistency": "linearizable"}
_WEB = {"name": "web", "exec": ["sleep", "600"], "ports": {"http": "auto"}}


def _table() -> dict[str, tuple[str, str]]:
    """By path: the route's kind of consistency, and what it returns without a leader."""
    rows = re.search(r"^\| consistency \|.*\n.*\n((?:\|.*\n)+)", _MANUAL.read_text(), re.MULTILINE)
    assert rows
    table = {}
    for row in rows[1].splitlines():
        kind, _, _, without_leader, routes = (cell.strip() for cell in row.strip("|").split("|"))
        for route in re.findall(r"`(.*?)`", routes):
            path = route if route.startswith("/") else f"/api/v1/{route}"
            table[path] = kind.strip("`"), without_leader
    return table


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Servers]:
    """Three servers, and a worker that runs the service `web`."""
    try:
        with servers(tmp_path) as cluster:
            leader = cluster.leader()
            cluster.start_worker("w1", cluster.token())
            cluster.wait_settled()
            leader.client.put("/api/v1/services/web", json=_WEB).raise_for_status()
            eventually(
                lambda: leader.get("/api/v1/services/web/endpoints")["items"],
                within=PATIENCE,
                what="web has an endpoint",
            )
            yield cluster
    finally:
        end_guards(tmp_path)


def _check_acknowledged_writes(writer: OneServer, reader: OneServer, name: str) -> None:
    """Each write at one server is followed at once by the reads that must see it at another."""
    workload = {"name": name, "exec": ["true"], "select": "nowhere"}
    writes = [
        ("PUT", f"services/{name}", workload, ["services", f"services/{name}", "queue"]),
        ("PUT", f"jobs/{name}-job", {**workload, "name": f"{name}-job"}, ["jobs"]),
        ("PUT", f"values/{name}", {"value": "eA=="}, ["values", f"values/{name}"]),
        ("PUT", f"secrets/{name}", {"value": "eA=="}, ["secrets"]),
        ("POST", "projects", {"name": name}, ["projects", f"projects/{name}"]),
        ("POST", "cluster/tokens", {"name": name}, ["cluster/tokens?consistency=linearizable"]),
        (
            "PUT",
            "cluster/nodes/1000/name",
            {"name": name},
            ["cluster/nodes?consistency=linearizable"],
        ),
    ]
    for method, path, body, reads in writes:
        written = writer.client.request(method, f"/api/v1/{path}", json=body)
        assert written.is_success, written.text
        for read in reads:
            response = reader.client.get(f"/api/v1/{read}")
            assert response.is_success, response.text
            assert f'"{name}' in response.text, read
            assert response.headers.get(_HEADER) != "stale", read


def _getter(server: OneServer, client: httpx.Client) -> Callable[..., httpx.Response]:
    """Return a function that reads a route, with existing things in place of its parameters."""
    values = {
        "name": "web",
        "node_id": 1000,
        "version": 1,
        "jti": server.get("/api/v1/cluster/tokens", **_FRESH)["items"][0]["jti"],
        "key": "key",
        "volume": "web.0.data",
        "sha256": "0" * 64,
    }

    def get(path: str, **params: str) -> httpx.Response:
        if path.endswith("/prometheus"):
            params["port"] = "http"
        return client.get(path.format(**values), params=params)

    return get


def _outcome(response: httpx.Response) -> str:
    is_stale = response.headers.get(_HEADER) == "stale"
    return f"{response.status_code}, marked stale" if is_stale else str(response.status_code)


def test_every_read_is_as_consistent_as_the_table_says(cluster: Servers) -> None:
    table = _table()
    paths = json.loads(PATH.read_text())["paths"]
    assert table.keys() == {path for path, operations in paths.items() if "get" in operations}

    leader, follower = cluster.leader(), cluster.follower()
    _check_acknowledged_writes(leader, follower, "first")
    _check_acknowledged_writes(follower, leader, "second")

    with follower.new_client(PATIENCE) as client, ThreadPoolExecutor(len(table) * 2) as threads:
        get = _getter(follower, client)
        for path, (kind, _) in table.items():
            response = get(path)
            if response.is_success and kind != "feed":
                may_lag = kind in ("selectable", "local", "cached")
                assert (response.headers.get(_HEADER) == "stale") == may_lag, path

        # A read that promises to see acknowledged writes must fail once it can't reach a leader.
        for server in cluster.others(follower):
            server.kill()
        plain = {path: threads.submit(get, path) for path in table}
        selectable = (path for path, (kind, _) in table.items() if kind == "selectable")
        fresh = {path: threads.submit(get, path, **_FRESH) for path in selectable}
        outcomes = {path: _outcome(response.result()) for path, response in plain.items()}
        assert {_outcome(response.result()) for response in fresh.values()} == {"503"}
        # Readiness is the exception that the manual states below the table.
        del outcomes["/readyz"]
        eventually(lambda: get("/readyz").status_code == 503, within=PATIENCE, what="not ready")

    # No server has this artifact, and the other servers can't be asked for it.
    del outcomes["/api/v1/artifacts/{sha256}"]
    wrong = {
        path: got for path, got in outcomes.items() if got not in table[path][1].split(", or ")
    }
    assert not wrong


def test_endpoints_are_marked_stale_while_a_new_leader_waits_for_a_worker(cluster: Servers) -> None:
    path = "/api/v1/services/web/endpoints"
    follower = cluster.follower()
    successor = next(
        server for server in cluster.others(follower) if server is not cluster.leader()
    )
    assert "stale" not in follower.get(path)
    # A server passes the reports of its connected workers to a new leader, also of paused ones.
    cluster.started_workers["w1"].kill()
    cluster.lead(successor)
    document = follower.get(path)
    assert (document["stale"], len(document["items"])) == (True, 1)
    eventually(lambda: "stale" not in follower.get(path), within=PATIENCE, what="it has caught up")

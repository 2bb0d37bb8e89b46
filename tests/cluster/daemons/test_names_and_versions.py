"""Servers and workers show the name that they were given, and the build that they run."""

import json
from contextlib import closing
from pathlib import Path

import pytest

from tests.cluster.support.servers import OneServer, Servers
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native._bridge.version import BUILD, COMMIT, VERSION

pytestmark = pytest.mark.cluster


class Named(Servers):
    def config(self, server: OneServer) -> Path:
        path = super().config(server)
        path.write_text(json.dumps(json.loads(path.read_text()) | {"name": f"n{server.node_id}"}))
        return path


def test_names_versions_and_commits_are_shown(tmp_path: Path) -> None:
    with closing(Named(tmp_path)) as cluster:
        leader = cluster.form()
        cluster.start_worker("worker", cluster.token())

        def shown() -> bool:
            peers = leader.get("/api/v1/raft/peers")["items"]
            nodes = [node["profile"] for node in leader.get("/api/v1/cluster/nodes")["items"]]
            builds = [(one.get("version"), one.get("commit", "")) for one in (*peers, *nodes)]
            names = [peer["name"] for peer in peers]
            return (names, builds) == (["n1", "n2", "n3"], [(VERSION, COMMIT)] * 4)

        eventually(shown, within=PATIENCE, what="all are known")
        assert leader.cli("raft", "peers").stdout.count(BUILD) == 3
        assert COMMIT in leader.cli("node", "ls", "-o", "wide").stdout
        assert json.loads(leader.cli("version", "-o", "json").stdout)["commit"] == (COMMIT or None)

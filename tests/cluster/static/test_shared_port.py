"""In mode `static`, probes and the HTTP API share a port, and tokens work at every node."""

import contextlib
import ssl

import httpx

from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import eventually
from tests.patience import PATIENCE

API_TOKENS = "/api/v1/cluster/api-tokens"


def test_probes_and_the_api_share_a_port_and_tokens_work_at_every_node(tmp_path):
    # A probe has one interval for its answer, and a late one makes a node Suspect.
    nodes = StaticNodes(tmp_path, 2, interval=3, threshold=30)
    one, two = nodes.all
    for node in nodes.all:
        node.http = node.raft
    with contextlib.closing(nodes):
        nodes.form()
        nodes.wait_ready()
        trust = ssl.create_default_context(cafile=one.data / "cluster" / "ca.pem")

        def status(node, secret, path="/metrics"):
            headers = {"Authorization": f"Bearer {secret}"}
            return httpx.get(
                f"https://{node.raft}{path}", headers=headers, verify=trust, timeout=PATIENCE
            ).status_code

        nodes.wait_secret_shared(one)
        assert status(two, one.admin_token.read_text().strip()) == 200
        made = two.client.post(API_TOKENS, json={"name": "scraper", "scope": "monitor"})
        assert made.status_code == 201, made.text
        secret = made.json()["secret"]
        assert [status(node, secret) for node in nodes.all] == [200, 200]
        assert status(two, secret, "/api/v1/services") == 403
        (tmp_path / "monitor.token").write_text(secret)
        shown = two.cli("status", "--token-file", str(tmp_path / "monitor.token"))
        # The scope `monitor` gets the whole verdict, so nothing goes unchecked.
        assert (shown.stderr, "health " in shown.stdout) == ("", True)
        assert "2 Ready" in shown.stdout

        two.kill()
        assert one.client.delete(f"{API_TOKENS}/scraper").status_code == 200
        assert status(one, secret) == 401
        nodes.restart(two)
        eventually(lambda: status(two, secret) == 401, within=PATIENCE, what="node 2 refuses it")

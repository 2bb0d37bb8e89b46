"""A worker in JavaScript, without a package, lives its whole life in a real cluster."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.harness import Cluster, Process, cluster, event_kinds, eventually
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(300)]

CLIENT = ["node", str(Path(__file__).with_name("client.mjs"))]
LOCK, OWN_KEY, AWAITED_KEY = "foreign/lock", "foreign/from-client", "foreign/to-client"


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("foreign"), heartbeat_min_ttl=2) as found:
        yield found


class Client(Process):
    """The client, and the steps that it has told of."""

    def steps(self, kind: str) -> list[dict[str, Any]]:
        lines = self.text().splitlines(keepends=True)
        said = [json.loads(line) for line in lines if line[0] == "{" and line[-1] == "\n"]
        return [step for step in said if step["step"] == kind]

    def wait_steps(self, kind: str, count: int = 1) -> dict[str, Any]:
        """Waits until the client has said it so often; returns the first."""

        def said() -> bool:
            assert self.popen.poll() is None, self.text()
            return len(self.steps(kind)) >= count

        eventually(said, within=60, what=f"{count} times {kind}")
        return self.steps(kind)[0]


def test_a_worker_in_javascript(running: Cluster, tmp_path: Path) -> None:
    require(node="nodejs")
    token = running.token(args=["--allow", "lock:foreign/", "--allow", "kv:rw:foreign/"])
    address = f"127.0.0.1:{running.worker_port}"
    args = [address, str(token), str(tmp_path / "identity"), "foreign"]

    client = Client(args, tmp_path / "first.log", CLIENT)
    try:
        client.wait_steps("change")
        client.wait_steps("heartbeat", 3)
        # Four thirds of the TTL: a lock that was not renewed is free by then.
        client.wait_steps("renewed", 4)
        node = running.nodes()["foreign"]
        assert (node["state"], str(node["id"])) == ("Ready", client.steps("enrolled")[0]["node"])
        (lock,) = running.get("/api/v1/locks", consistency="linearizable")["items"]
        fence = client.steps("locked")[0]["fence"]
        assert (lock["name"], lock["owner"], str(lock["fence"])) == (LOCK, "foreign", fence)
        assert running.cli("kv", "get", OWN_KEY) == "from foreign"

        revision = running.cli("kv", "put", AWAITED_KEY, "from the CLI").strip()
        assert client.wait(60) == 0, client.text()
    finally:
        client.close()
    seen = {"key": AWAITED_KEY, "value": "from the CLI", "revision": revision, "deleted": False}
    assert client.steps("change")[-1] == {"step": "change", **seen}
    assert running.states()["foreign"] == "Left"
    assert running.get("/api/v1/locks", consistency="linearizable")["items"] == []
    # It was bound to the node's life.
    assert running.cli_result("kv", "get", OWN_KEY).returncode == 4

    # The same node comes back, without its token.
    token.unlink()
    again = Client(args, tmp_path / "second.log", CLIENT)
    try:
        assert again.wait(60) == 0, again.text()
    finally:
        again.close()
    assert again.steps("enrolled") == client.steps("enrolled")
    assert int(again.steps("locked")[0]["fence"]) > int(fence)
    happened = event_kinds(running.events(), "foreign")
    assert happened == ["enrolled", "joined", "left", "joined", "left"]

"""The addresses that a server announces for ports that listen on a wildcard."""

import platform

import pytest

from zlayer_native import Config
from zlayer_native.node.config.announced import api_address, worker_addresses
from zlayer_native.node.serving.http.placement import Placement

LOCAL_API = "127.0.0.1:3669"


@pytest.fixture(autouse=True)
def _host_name(monkeypatch):
    monkeypatch.setattr(platform, "node", lambda: "machine")


def server(raft_addr, api_addr=LOCAL_API, *, peers=1, http=None, **keys):
    others = [{"id": n, "raft_addr": f"h{n}:1", "api_addr": f"h{n}:2"} for n in range(2, peers + 1)]
    own = {"id": 1, "raft_addr": raft_addr, "api_addr": api_addr}
    cluster = {"mode": "worker-tier", "role": "server", "node_id": 1, "peers": [own, *others]}
    return Config(cluster=cluster | keys, http=http or {})


@pytest.mark.parametrize(
    ("config", "listening", "announced"),
    [
        (server("10.0.0.1:1", peers=3), "0.0.0.0:7", ["10.0.0.1:7", "machine:7"]),
        (server("[fd00::1]:1"), "[::]:7", ["[fd00::1]:7", "machine:7"]),
        (server("machine:1"), "0.0.0.0:7", ["machine:7"]),
        (server("127.0.0.1:1", peers=3), "0.0.0.0:7", ["127.0.0.1:7", "machine:7"]),
        (server("127.0.0.1:1"), "0.0.0.0:7", ["machine:7"]),
        (server("10.0.0.1:1"), "10.9.0.1:7", ["10.9.0.1:7"]),
        (server("10.0.0.1:1", worker_advertise="nat:9"), "0.0.0.0:7", ["nat:9"]),
    ],
)
def test_the_worker_port(config, listening, announced):
    assert worker_addresses(config.cluster, listening) == announced


@pytest.mark.parametrize(
    ("config", "announced"),
    [
        (server("10.0.0.1:1", "10.9.0.1:2"), "10.9.0.1:7"),
        (server("db.example.com:1"), "db.example.com:7"),
        (server("127.0.0.1:1"), "machine:7"),
        (server("10.0.0.1:1", http={"advertise": "nat:9"}), "nat:9"),
        (Config(), "machine:7"),
    ],
)
def test_the_http_api_which_also_accepts_that_host(config, announced):
    assert api_address(config, "0.0.0.0:7") == announced
    hosts = Placement(bind="0.0.0.0:7", api_addr="").hosts(config)
    assert {announced.partition(":")[0], "machine"} <= hosts

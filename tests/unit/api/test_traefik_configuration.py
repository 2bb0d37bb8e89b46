"""No replica gets a request that has not passed the middlewares of its own version."""

from types import SimpleNamespace
from typing import Any

import pytest

from zlayer_native.api.ingress_servers import current_urls
from zlayer_native.api.traefik_configuration import configuration, routes_with_endpoints


@pytest.mark.parametrize(
    ("serving", "middlewares"),
    [
        ([1], ["old@file"]),
        ([1, 2], ["staff@file", "old@file"]),
        ([2], ["staff@file"]),
        ([], ["staff@file"]),
    ],
)
def test_requests_pass_the_middlewares_of_all_that_serve(
    serving: list[int], middlewares: list[str]
) -> None:
    route = {"service": "web", "host": "a.test", "path": "/", "port": "http"}
    routes: Any = [
        route | {"middlewares": ["staff"], "versions": [2]},
        route | {"middlewares": ["old"], "versions": [1]},
    ]
    facts = {"address": "10.0.0.1", "name": "web.0", "node": "w", "node_id": 1, "is_endpoint": True}
    replicas = [SimpleNamespace(**facts, version=one, ports={"http": one}) for one in serving]
    services: Any = {"web": SimpleNamespace(replicas=replicas, stale=False)}
    (joined,) = routes_with_endpoints(routes, services)
    assert joined.urls == [f"http://10.0.0.1:{one}" for one in serving]
    http = configuration([joined], "")["http"]
    router, fallback = http["routers"].values()
    assert router["middlewares"] == [*middlewares, "zlayer"]
    assert "servers" not in http["services"][fallback["service"]]["loadBalancer"]


def test_a_route_that_moves_has_one_router_with_the_replicas_of_both_services() -> None:
    route = {"host": "a.test", "path": "/", "port": "http", "versions": [1]}
    routes: Any = [route | {"service": name, "middlewares": [name]} for name in ("new", "old")]
    facts = {"name": "a.0", "node": "w", "node_id": 1, "is_endpoint": True, "version": 1}
    services: Any = {}
    for name, serving in (("old", ["old"]), ("new", ["new", "old"])):
        replica = SimpleNamespace(**facts, address=name, ports={"http": 1})
        services[name] = SimpleNamespace(replicas=[replica], stale=False)
        (joined,) = routes_with_endpoints(routes, services, by_service=False)
        assert (joined.middlewares, joined.urls) == (serving, [f"http://{at}:1" for at in serving])


def test_only_an_ingress_on_loopback_is_told_of_servers_on_loopback() -> None:
    addresses, origins = ["127.0.0.1:1", "0.0.0.0:2", "[fd00::1]:3", ""], ["http://127.0.0.1:1"]
    assert current_urls(["https://api.test"], addresses, origins) == ["https://[fd00::1]:3"]
    assert current_urls(["http://[::1]:9"], addresses, origins) == origins

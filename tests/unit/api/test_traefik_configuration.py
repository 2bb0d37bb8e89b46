"""No replica gets a request that has not passed the middlewares of its own version."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from zlayer_native.api.traefik_configuration import configuration, served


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
    services: Any = {"web": SimpleNamespace(replicas=replicas)}
    (joined,) = served(routes, services)
    assert joined.urls == [f"http://10.0.0.1:{one}" for one in serving]
    http = configuration([joined], "")["http"]
    router, fallback = http["routers"].values()
    assert router["middlewares"] == [*middlewares, "zlayer"]
    assert "servers" not in http["services"][fallback["service"]]["loadBalancer"]

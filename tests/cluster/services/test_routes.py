"""Routes, their claims and their probes. `programs/test_ingress.py` has Traefik itself."""

from __future__ import annotations

import pytest
import yaml

from tests.cluster.support.operating import Operator
from tests.cluster.support.routed import site
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.errors import ApiError
from zlayer_native.model.services import Service
from zlayer_native.model.services.advice import advise


def routes(operator: Operator, token: str = "") -> dict[str, list[str]]:
    """Returns the URLs of each rule."""
    http = operator.call("GET", "discovery/traefik", token).json()["http"]
    return {
        router["rule"]: [
            one["url"] for one in http["services"][name]["loadBalancer"].get("servers", ())
        ]
        for name, router in http.get("routers", {}).items()
    }


def test_a_route_follows_its_endpoints(operator: Operator) -> None:
    def becomes(urls: list[str] | None) -> None:
        rule = "Host(`shop.test`) && (Path(`/api`) || PathPrefix(`/api/`))"
        eventually(lambda: routes(operator).get(rule) == urls, within=PATIENCE, what=f"{urls}")

    (replica,) = operator.deploy("api", **site("shop.test", "/api")).replicas
    becomes([f"http://{replica.address}:{replica.ports['http']}"])
    operator.zlayerd("service", "stop", "api")
    becomes([])
    operator.zlayerd("service", "rm", "api", "--yes")
    becomes(None)


def test_a_declared_header_replaces_the_routes_host(operator: Operator) -> None:
    keys = site("inner.test") | {"route": {"host": "outer.test"}}
    keys["health"]["headers"] = {"host": "inner.test"}
    assert operator.deploy("probed", **keys).ready == 1


def test_a_host_has_one_project_and_a_path_one_service(operator: Operator) -> None:
    operator.deploy("first", **site("one.test"), replicas=0)
    with pytest.raises(ApiError, match=r"one\.test/ leads to service first"):
        operator.deploy("second", **site("ONE.test."), replicas=0)
    token = operator.new_project("staging")
    other = {"name": "web", **site("one.test", "/login"), "replicas": 0}
    refused = operator.call("PUT", "services/web", token, json=other)
    assert "one.test belongs to project default" in refused.text
    assert routes(operator, token) == {}
    operator.deploy("first", **site("two.test"), replicas=0)
    assert operator.call("PUT", "services/web", token, json=other).is_success
    assert len(routes(operator, token)) == 1
    assert "belongs to project staging" in operator.refused("service", "rollback", "first")


def test_an_application_with_one_route_twice_changes_nothing(operator: Operator) -> None:
    files = yaml.safe_dump_all({"name": name, **site("same.test")} for name in ("left", "right"))
    assert "also the route of left" in operator.refused("apply", "-f", "-", input=files)
    assert operator.call("GET", "services/left").status_code == 404


def test_the_ingress_file_has_no_warnings(operator: Operator) -> None:
    printed = operator.zlayerd("ingress", "print", "--acme", "ops@shop.test", "--traefik", "/a:#b")
    service = Service(**yaml.safe_load(printed))
    assert (service.exec, advise(service)) == (("/a:#b",), [])
    assert operator.env["ZLAYER_ADDR"] in printed
    assert "needs one --key-secret" in operator.refused("ingress", "print", "--cert-secret", "a")


def test_a_proxy_with_an_expired_token_is_an_alarm(operator: Operator) -> None:
    def poll(token: str) -> int:
        return operator.call("GET", "discovery/traefik", token).status_code

    def is_alarm() -> bool:
        verdict = operator.call("GET", "cluster/health").json()["verdict"]
        return verdict["alarm"] and "stale routes" in verdict["reason"]

    token = operator.zlayerd("api-token", "create", "edge", "--scope=monitor")
    new = operator.zlayerd("api-token", "rotate", "edge", "--keep=1s")
    assert (poll("of a stranger"), is_alarm()) == (401, False)
    eventually(lambda: poll(token) == 401, within=PATIENCE, what="the token's end")
    assert is_alarm()
    assert (poll(new), is_alarm()) == (200, False)

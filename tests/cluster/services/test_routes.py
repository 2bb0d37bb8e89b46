"""Routes, their claims and their probes. `programs/test_ingress.py` has Traefik itself."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.cluster.support.operating import Operator
from tests.cluster.support.routed import site
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.site_certificates import make_certificate
from zlayer_native import blocking
from zlayer_native.errors import ApiError, RolloutFailed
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
    assert refused.json()["field"] == "route.host"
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
    assert (service.exec and service.exec[-1], advise(service)) == ("/a:#b", [])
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


def test_routes_are_listed_with_the_middlewares_that_an_ingress_lacks(operator: Operator) -> None:
    def poll(names: str) -> None:
        operator.call("GET", "discovery/traefik", headers={"Zlayer-Middlewares": names})

    def is_alarm(project: str) -> bool:
        health = operator.call("GET", f"cluster/health?project={project}").json()
        return any("middleware" in alarm for alarm in health["alarms"])

    token = operator.new_project("guarded")
    keys = site("guarded.test", "/admin") | {"replicas": 0}
    keys["route"]["middlewares"] = ["staff", "other@docker"]
    notes = operator.call("PUT", "services/admin", token, json=keys).json()["notes"]
    assert any("no ingress has said" in note for note in notes)

    def lacks_staff() -> bool:
        poll("cluster")  # A poll counts only for a while.
        (item,) = operator.call("GET", "routes", token).json()["items"]
        notes = operator.call("PUT", "services/admin", token, json=keys).json()["notes"]
        is_noted = any("does not define staff," in note for note in notes)
        return item["missing_middlewares"] == ["staff"] and is_noted and is_alarm("guarded")

    eventually(lacks_staff, within=PATIENCE, what="the missing middleware")
    assert not is_alarm("default")
    front = {"name": "front", **site("guarded.test"), "replicas": 0}
    release = {"declarations": [front, {"name": "admin", **keys}]}
    assert operator.call("POST", "applications/shop/releases", token, json=release).is_success

    def is_degraded() -> bool:
        poll("cluster")
        found = [
            operator.call("GET", "applications/shop", token).json(),
            *operator.call("GET", "applications", token).json()["items"],
            *operator.call("GET", "applications?all_projects=true").json()["items"],
        ]
        why = "admin: its route answers 503: the ingress does not define staff"
        healths = [one["verdict"]["health"] for one in found if why in one["verdict"]["reason"]]
        return healths == ["degraded"] * 3

    eventually(is_degraded, within=PATIENCE, what="the application's dead route")
    poll("cluster,staff")
    assert not is_alarm("guarded")
    assert not operator.call("GET", "applications/shop", token).json()["verdict"]["alarm"]
    assert "guarded/admin" in operator.zlayerd("route", "ls", "-A")
    with blocking.connect(operator.env["ZLAYER_ADDR"], token=token) as cluster:
        _, route = cluster.routes.list()
    assert (route.service, route.project, route.endpoints) == ("admin", "guarded", 0)
    assert (route.middlewares, route.missing_middlewares) == (("staff", "other@docker"), ())
    items = operator.call("GET", "routes").json()["items"]
    assert {one["project"] for one in items} <= {"default"}
    for dry_run in (True, False):
        release_of_front = {"declarations": [front], "prune": True, "dry_run": dry_run}
        done = operator.call("POST", "applications/shop/releases", token, json=release_of_front)
        assert "guarded.test/admin go to front, and no longer pass staff, other@docker" in done.text
        assert done.status_code == 400


def test_a_certificate_and_key_that_do_not_match_stop_no_replica(
    operator: Operator, tmp_path: Path
) -> None:
    def put(name: str, number: int) -> None:
        operator.zlayerd("secret", "put", name, str(tmp_path / f"{number}.{name}"))

    def once(health: str) -> dict[str, Any]:
        def shown() -> Any:
            found = operator.call("GET", "services/tls").json()
            is_there = found["verdict"]["health"] == health
            return is_there and found["ready"] == len(found["replicas"]) == 1 and found

        return eventually(shown, within=PATIENCE, what=health)

    for number in (1, 2, 3):
        make_certificate(tmp_path, number)
    put("crt", 1)
    put("key", 1)
    files = {"tls.crt": {"secret": "crt"}, "tls.key": {"secret": "key"}}
    keys = {"exec": ["sleep", "600"], "files": files, "certificates": {"tls.crt": "tls.key"}}
    operator.deploy("tls", **keys, update={"order": "stop_first", "healthy_for": "0s"})
    for number, first, second in ((2, "crt", "key"), (3, "key", "crt")):
        (before,) = once("ok")["replicas"]
        put(first, number)
        failed = once("degraded")
        assert failed["replicas"][0]["fence"] == before["fence"]
        assert "does not fit the key in secret key" in failed["verdict"]["reason"]
        assert "secret put --from-folder" in failed["verdict"]["reason"]
        put(second, number)
    (after,) = once("ok")["replicas"]
    assert (after["version"], after["fence"] > before["fence"]) == (1, True)


def test_exposing_a_protected_path_is_refused_and_undoing_a_scale_is_named(
    operator: Operator,
) -> None:
    def release(*declarations: dict[str, Any]) -> str:
        body = {"declarations": declarations}
        done = operator.call("POST", "applications/open/releases", json=body).raise_for_status()
        return " ".join(done.json()["notes"])

    operator.deploy("public", **site("open.test"), replicas=0)
    private = {"name": "private", **site("open.test", "/admin"), "replicas": 0, "select": "a=b"}
    private["route"]["middlewares"] = ["staff"]
    assert release(private) == ""
    operator.call("POST", "services/private/scale", json={"replicas": 4}).raise_for_status()
    assert "private: `replicas` scales it from 4 to 0" in release(private)
    moved = private | site("open.test", "/staff")
    for method, path, body in (
        ("DELETE", "applications/open", None),
        ("DELETE", "services/private", None),
        ("PUT", "services/private", moved),
    ):
        refused = operator.call(method, path, json=body)
        assert refused.status_code == 400
        assert "open.test/admin go to public, and no longer pass staff" in refused.text
    del private["route"]["middlewares"]
    release(private)
    operator.call("DELETE", "applications/open").raise_for_status()


def test_a_build_without_an_artifact_checks_the_files(operator: Operator) -> None:
    def deploy(text: str) -> int:
        keys = {"build": ["grep", "-q", "good", "conf"], "files": {"conf": {"text": text}}}
        update = {"order": "stop_first", "healthy_for": "0s"}
        return operator.deploy("checked", **keys, update=update).replicas[0].fence

    fence = deploy("good")
    with pytest.raises(RolloutFailed, match="the build exited with code 1"):
        deploy("bad")
    assert operator.call("GET", "services/checked").json()["replicas"][0]["fence"] == fence

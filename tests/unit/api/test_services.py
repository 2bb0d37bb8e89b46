"""`/api/v1/services`: the requests passed to the core, and input validation."""

from typing import Any

import pytest

from tests.unit.api.api import Api, problem
from zlayer_native import errors
from zlayer_native.api import Scope
from zlayer_native.model.services import parse_service, to_spec

SERVICES = "/api/v1/services"
WEB = f"{SERVICES}/web"
DECLARED = {"name": "web", "replicas": 3, "exec": ["web"], "ports": {"http": "auto"}}


def change(verb: Any, **fields: Any) -> dict[str, Any]:
    """The change that the core is asked for, by a caller who may operate."""
    common = {"name": "web", "actor": "operate", "dry_run": False, "if_revision": None}
    return {**common, "verb": verb, **fields}


async def test_a_list_comes_in_pages(api: Api) -> None:
    for name in ("web", "api", "mail"):
        api.core.services.add(name)
    page = await api.get(SERVICES, limit=2)
    assert [one["name"] for one in page["items"]] == ["api", "mail"]
    assert page["revision"] == 3
    page = await api.get(SERVICES, after="mail")
    assert [one["name"] for one in page["items"]] == ["web"]
    assert api.core.asked[-1] == {"services": {"after": "mail", "limit": 100}}


@pytest.mark.parametrize(
    "query", ["after=-", "after=a/b", "limit=0", "name=web", "limit=1&limit=1"]
)
async def test_an_invalid_list_query_is_rejected(api: Api, query: str) -> None:
    assert problem(await api.call("GET", f"{SERVICES}?{query}"), 400) == "invalid_request"
    assert api.core.asked == []


async def test_published_ports_are_listed(api: Api) -> None:
    api.core.services.add("mail")
    assert "published" not in await api.get(SERVICES)
    service = parse_service(DECLARED | {"sandbox": True, "network": "shop", "publish": "8080:80"})
    api.core.services.add("web", dict(to_spec(service)))
    assert (await api.get(SERVICES))["published"] == {"web": ["8080:80"]}
    assert (await api.get("/api/v1/dashboard/services/web"))["publish"] == ["8080:80"]


async def test_a_returned_spec_can_be_applied_again(api: Api) -> None:
    service = parse_service(DECLARED)
    api.core.services.add("web", dict(to_spec(service)), wanted=3)
    found = await api.get(WEB)
    assert found["spec"]["ports"] == {"http": "auto"}
    assert found["spec"]["update"]["healthy_for"] == "10s"
    assert found["nodes"] == []
    assert parse_service(found["spec"]) == service
    response = await api.call("PUT", WEB, Scope.OPERATE, json=found["spec"])
    assert (response.status_code, response.json()["version"]) == (200, 1)


async def test_the_why_parameter_returns_placement_reasons_for_nodes(api: Api) -> None:
    api.core.services.add("web")
    assert (await api.get(WEB, why="true"))["nodes"][0]["reason"] == "memory"
    assert api.core.asked == [{"service": {"name": "web", "why": True}}]
    assert problem(await api.call("GET", f"{WEB}?why=1"), 400) == "invalid_request"


async def test_a_new_service_is_created_and_an_old_one_changed(api: Api) -> None:
    response = await api.call("PUT", WEB, Scope.OPERATE, json=DECLARED)
    assert (response.status_code, response.json()["is_new"]) == (201, True)
    verb = {"apply": {"replicas": 3, "spec": to_spec(parse_service(DECLARED))}}
    assert api.core.services.changes == [change(verb)]
    response = await api.call("PUT", WEB, json={"exec": ["web", "-v"]})
    assert (response.status_code, response.json()["version"]) == (200, 2)
    assert api.core.services.changes[1]["verb"]["apply"]["replicas"] is None


async def test_a_dry_run_is_handed_on_and_creates_nothing(api: Api) -> None:
    response = await api.call("PUT", f"{WEB}?dry_run=true&if_revision=0", json=DECLARED)
    assert (response.status_code, response.json()["is_new"]) == (200, True)
    asked = api.core.services.changes[0]
    assert (asked["dry_run"], asked["if_revision"]) == (True, 0)
    assert api.core.services.views == {}


async def test_another_revision_is_a_conflict(api: Api) -> None:
    api.core.services.add("web")
    response = await api.call("PUT", f"{WEB}?if_revision=7", json=DECLARED)
    assert problem(response, 409) == "revision_mismatch"


@pytest.mark.parametrize(
    ("query", "body", "told"),
    [
        ("", {"name": "api", "exec": ["a"]}, "name: expected web, the name in the URL path"),
        ("", {}, "exec: there is nothing to run"),
        ("", {"exec": "web"}, "exec: got 'web'"),
        ("", {"exec": ["a"], "replica": 1}, "replica: unknown field; valid fields: name, kind"),
        ("", {"exec": ["a"], "artifact": {}}, "artifact: it has no file name"),
        ("", {"exec": ["a"], "artifact": "./app"}, "artifact: a server can't read a path"),
        ("", {"exec": ["a"], "stop": {"after": 1}}, "stop.after: unknown key"),
        ("", {"exec": "a", "replicas": "1"}, "replicas: got '1' (expected an integer"),
        ("?dry_run=1", {"exec": ["a"]}, "dry_run: expected true or false"),
        ("?dryrun=true", {"exec": ["a"]}, "dryrun: unknown parameter"),
        ("?if_revision=-1", {"exec": ["a"]}, "if_revision: expected a whole number"),
    ],
)
async def test_an_invalid_declaration_changes_nothing(
    api: Api, query: str, body: dict[str, Any], told: str
) -> None:
    response = await api.call("PUT", WEB + query, json=body)
    assert problem(response, 400) == "invalid_request"
    assert told in response.json()["detail"]
    assert api.core.asked == []


@pytest.mark.parametrize(
    ("path", "body", "verb"),
    [
        ("scale", {"replicas": 0}, {"scale": {"replicas": 0}}),
        ("scale", {"by": -1}, {"scale_by": {"by": -1}}),
        ("rollback", {"to": 1}, {"roll_back": {"to": 1}}),
        ("rollback", {}, {"roll_back": {"to": None}}),
        ("rebalance", {}, {"rebalance": {"max_moves": 10}}),
        ("rebalance", {"max_moves": 2}, {"rebalance": {"max_moves": 2}}),
        ("restart", None, "restart"),
        ("stop", {}, "stop"),
        ("start", None, "start"),
        ("pause", None, "pause"),
        ("resume", None, "resume"),
    ],
)
async def test_a_verb_is_handed_on_with_its_caller(
    api: Api, path: str, body: dict[str, int] | None, verb: Any
) -> None:
    api.core.services.add("web")
    response = await api.call("POST", f"{WEB}/{path}", Scope.OPERATE, json=body)
    assert (response.status_code, response.json()["name"]) == (200, "web")
    assert api.core.services.changes == [change(verb)]


async def test_a_service_can_be_scaled_by_the_name_in_the_body(api: Api) -> None:
    api.core.services.add("web")
    path = "/api/v1/internal/scale"
    response = await api.call("POST", path, Scope.OPERATE, json={"service": "web", "replicas": 4})
    assert (response.status_code, response.json()["name"]) == (200, "web")
    assert api.core.services.changes == [change({"scale": {"replicas": 4}})]
    for name in ("none", "a b"):
        response = await api.call("POST", path, json={"service": name, "replicas": 4})
        assert problem(response, 404) == "service_not_found"


async def test_a_service_is_removed(api: Api) -> None:
    api.core.services.add("web")
    assert (await api.call("DELETE", WEB, Scope.OPERATE)).status_code == 200
    assert api.core.services.changes == [change("remove")]
    assert problem(await api.call("DELETE", WEB), 404) == "service_not_found"


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("scale", {}),
        ("scale", {"replicas": 1, "by": 1}),
        ("scale", {"replicas": -1}),
        ("scale", {"replicas": 100_001}),
        ("scale", {"by": "1"}),
        ("rollback", {"to": 0}),
        ("rollback", {"version": 1}),
        ("rebalance", {"max_moves": 0}),
        ("restart", {"replicas": 1}),
        ("stop?dry_run=true", None),
    ],
)
async def test_an_invalid_action_request_changes_nothing(
    api: Api, path: str, body: dict[str, Any] | None
) -> None:
    api.core.services.add("web")
    assert problem(await api.call("POST", f"{WEB}/{path}", json=body), 400) == "invalid_request"
    assert api.core.asked == []


@pytest.mark.parametrize("name", ["none", "-", "a%00", "%2e%2e", "x" * 64, "a%20b"])
async def test_a_service_that_is_not_there(api: Api, name: str) -> None:
    for method, path in (("GET", ""), ("DELETE", ""), ("POST", "/restart")):
        response = await api.call(method, f"{SERVICES}/{name}{path}")
        assert response.status_code == 404


@pytest.mark.parametrize(
    ("error", "status"),
    [
        (errors.ServiceNotFound("x", code="service_not_found"), 404),
        (errors.VersionNotFound("x", code="version_not_found"), 404),
        (errors.ServiceBusy("x", code="service_busy"), 429),
    ],
)
async def test_a_refusal_has_its_code_and_a_hint(
    api: Api, error: errors.Refused, status: int
) -> None:
    api.core.refusal = error
    response = await api.call("POST", f"{WEB}/rollback")
    assert problem(response, status) == error.code
    assert response.json()["hint"]


async def test_output_is_merged_by_time_and_goes_on_where_it_ended(api: Api) -> None:
    api.core.services.add("web")
    api.core.services.output = {
        0: [(1, "stdout", "a\n"), (4, "stdout", "d\n")],
        1: [(2, "stderr", "b\n"), (3, "stdout", "c\n")],
    }
    part = await api.get(f"{WEB}/logs")
    told = [(one["replica"], one["stream"], one["text"]) for one in part["items"]]
    assert told == [
        ("web.0", "stdout", "a\n"),
        ("web.1", "stderr", "b\n"),
        ("web.1", "stdout", "c\n"),
        ("web.0", "stdout", "d\n"),
    ]
    assert part["cursors"] == "40:2,41:2"
    api.core.services.output[1].append((5, "stdout", "e\n"))
    part = await api.get(f"{WEB}/logs", cursors=part["cursors"])
    assert [one["text"] for one in part["items"]] == ["e\n"]
    api.core.services.silent = {0}
    part = await api.get(f"{WEB}/logs", cursors="40:2,41:3")
    assert [one["replica"] for one in part["errors"]] == ["web.0"]
    assert part["cursors"] == "40:2,41:3", "nothing is told twice when it is back"


async def test_one_replica_and_a_time_can_be_chosen(api: Api) -> None:
    api.core.services.add("web")
    api.core.services.former = [0, 1]
    for previous, fence in (("false", 41), ("true", 21)):
        await api.get(f"{WEB}/logs", slot=1, since_ms=7, previous=previous)
        asked = api.core.asked[-1]["read_logs"]
        assert (asked["slot"], asked["since_ms"], asked["fence"]) == (1, 7, fence)
    for query in ("cursors=1", "cursors=a:b", "slot=-1", "previous=1", "since=1"):
        assert problem(await api.call("GET", f"{WEB}/logs?{query}"), 400) == "invalid_request"
    api.core.services.add("big", running=101)
    response = await api.call("GET", f"{SERVICES}/big/logs")
    assert problem(response, 400) == "too_many_replicas"

"""`volumes`, `route`, `build` and the headers of a probe in the service file."""

from typing import Any

import pytest

from zlayer_native.errors import ConfigError
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.services import Service, normalized, to_spec
from zlayer_native.model.services.refusals import refusals
from zlayer_native.model.workload.private_parts import without_private_parts

WEB = {"name": "web", "exec": ["serve"], "ports": {"http": "auto"}}
ARTIFACT = {"url": "https://example.com/a.tar", "sha256": "ab" * 32}


@pytest.mark.parametrize(
    ("keys", "told"),
    [
        ({"volumes": ["data:/data"]}, "volumes by name"),
        ({"volumes": {"data": "/data"}}, "volumes by name"),
        ({"volumes": {"a.b": {}}}, "a name of letters"),
        ({"volumes": {"a": {"host": "data"}}}, "begins with /"),
        ({"volumes": {"a": {"host": "/data/../etc"}}}, "without '..'"),
        ({"volumes": {"a": {"at": "/data"}}}, "image or sandbox"),
        ({"volumes": {"a": {"hots": "/data"}}}, "host"),
        ({"route": {"host": "a`) || Host(`b"}}, "route.host"),
        ({"route": {"host": "https://a.test"}}, "without scheme"),
        ({"route": {"host": "a.test\n"}}, "route.host"),
        ({"route": {"host": []}}, "route.host"),
        ({"route": {"host": "a", "path": "/a`)"}}, "route.path"),
        ({"route": {"host": "a", "port": "web"}}, "there is no port web"),
        ({"route": {"host": "a"}, "ports": {}}, "it has none"),
        ({"health": {"http": "/", "headers": {"A": "b\r\nC: d"}}}, "on one line"),
        ({"health": {"tcp": True, "headers": {"A": "b"}}}, "http or https"),
        ({"build": ["make"]}, "artifact beside it"),
        ({"build": "npm ci", "artifact": ARTIFACT}, "a list"),
    ],
)
def test_bad_input_is_explained(keys: dict[str, Any], told: str) -> None:
    with pytest.raises(ConfigError, match=told):
        Service(**WEB | keys)


def test_a_job_has_no_named_volume() -> None:
    with pytest.raises(ConfigError, match="can't have a named volume"):
        Job(name="a", kind="job", exec=["true"], volumes={"data": {}})


@pytest.mark.parametrize(("stop", "delay"), [({}, 5000), ({"unready_first": "0s"}, None)])
def test_shown_volumes_and_routes_can_be_declared_again(
    stop: dict[str, str], delay: int | None
) -> None:
    service = Service(
        **WEB,
        artifact=ARTIFACT,
        build=["make", "KEY=private"],
        volumes={"data": None, "models": {"host": "/data//models/", "read_only": True}},
        route={"host": ["Shop.test.", "www.shop.test"], "path": "/api/"},
        health={"http": "/", "headers": {"X-Key": "private"}},
        stop=stop,
    )
    spec = to_spec(service)
    assert spec["route"] == {
        "hosts": ["shop.test", "www.shop.test"],
        "path": "/api",
        "port": "http",
    }
    assert spec["update"].get("unready_first_ms") == delay
    assert to_spec(Service(**normalized(service))) == spec
    assert "private" not in str(without_private_parts(normalized(service)))


@pytest.mark.parametrize(
    ("keys", "refused"),
    [({}, ["volumes.models.read_only"]), ({"sandbox": True}, []), ({"image": "app:1"}, [])],
)
def test_read_only_is_refused_where_it_can_not_be_enforced(
    keys: dict[str, object], refused: list[str]
) -> None:
    volumes = {"models": {"host": "/data/models", "read_only": True}}
    for model in (Service, Job):
        workload = model(name="a", exec=["run"], volumes=volumes, **keys)
        assert [key for key, _ in refusals(workload)] == refused


@pytest.mark.parametrize(
    ("volume", "update", "order"),
    [
        ({"host": "/srv/db"}, {}, "stop_first"),
        ({"host": "/srv/db"}, {"parallel": 2}, "stop_first"),
        ({"host": "/srv/db"}, {"order": "start_first"}, "start_first"),
        ({"host": "/srv/db", "read_only": True}, {}, "start_first"),
        ({"host": "/run/app.sock"}, {}, "start_first"),
    ],
)
def test_two_versions_write_to_a_path_of_the_host_only_on_request(
    volume: dict[str, object], update: dict[str, object], order: str
) -> None:
    service = Service(**WEB, sandbox=True, volumes={"data": volume}, update=update)
    sent = service.model_dump(mode="json", exclude_unset=True)
    for declared in (sent, normalized(service)):
        assert to_spec(Service(**declared))["update"]["order"] == order


def test_two_ports_with_one_variable_are_refused() -> None:
    ((key, reason),) = refusals(Service(name="a", exec=["run"], ports={"a-b": 1, "a_b": 2}))
    assert (key, "PORT_A_B" in reason) == ("ports.a_b", True)


@pytest.mark.parametrize(
    ("keys", "timeout"),
    [({}, "1m"), ({"init": False}, "10s"), ({"init": False, "stop": {"timeout": "1m"}}, "1m")],
)
def test_process_1_has_dockers_time_to_stop(keys: dict[str, object], timeout: str) -> None:
    service = Service(**WEB, image="nginx:1", route={"host": "shop.test"}, **keys)
    assert (service.stop.timeout, service.stop.unready_first) == (timeout, "5s")
    assert to_spec(Service(**normalized(service))) == to_spec(service)
    assert Job(name="a", image="nginx:1", **keys).stop.timeout == timeout


def test_a_variable_for_the_bundler_that_the_build_lacks_is_refused() -> None:
    keys = WEB | {"artifact": ARTIFACT, "env": {"VITE_API": "a", "OTHER": "b"}}
    ((_, reason),) = refusals(Service(**keys, build=["npm", "run", "build"]))
    assert reason.startswith("a bundler needs VITE_API")
    assert refusals(Service(**keys, build=["sh", "-c", "VITE_API=$VITE_API npm run build"])) == []
    assert refusals(Service(**keys)) == []

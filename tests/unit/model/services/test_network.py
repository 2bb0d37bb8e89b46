"""The keys `network`, `aliases` and `publish`."""

from pathlib import Path
from typing import Any

import pytest

from zlayer_native.errors import ConfigError
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_declaration_of, job_to_spec
from zlayer_native.model.services import Service, parse_service, to_spec
from zlayer_native.model.services.spec import normalized
from zlayer_native.model.workload.network import (
    declared_ports,
    swapped_warnings,
    unreachable_warning,
)
from zlayer_native.model.workload.variables import missing_address


def service(**keys: Any) -> Service:
    return parse_service({"name": "web", "image": "app", "network": "shop", **keys})


def test_ports_belong_to_the_network():
    spec = to_spec(service(ports={"http": 80}, aliases="app", publish=["127.0.0.1:53:54/udp", 80]))
    assert spec["network"] == {
        "names": ["shop"],
        "aliases": ["app"],
        "ports": [{"name": "http", "port": 80}],
        "publish": [
            {"port": 80, "target": 80},
            {"address": "127.0.0.1", "port": 53, "target": 54, "udp": True},
        ],
    }
    assert spec["place"]["ports"] == []
    on_host = to_spec(service(network=None, ports={"http": 80}))
    assert "network" not in on_host
    assert declared_ports(spec) == declared_ports(on_host) == [{"name": "http", "port": 80}]


@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"hostname": "mq.example.org"},
        {"network": ["b", "a"], "aliases": ["y", "x"], "ports": {"http": "auto"}},
        {"publish": ["53/udp", "53", "7000-7002:8000-8002", "10.0.0.1:7003:8003"]},
        {"stop": {"unready_first": "0s"}},
    ],
)
def test_a_shown_network_spec_can_be_declared_again(keys: dict[str, Any]):
    assert to_spec(parse_service(normalized(service(**keys)))) == to_spec(service(**keys))


def test_another_spelling_is_the_same_version():
    assert service(publish=["0.0.0.0:81:81/tcp", 80]).publish == ("80-81:80-81",)


def test_an_unquoted_port_mapping_is_not_parsed_as_base_60(tmp_path: Path):
    (file := tmp_path / "a.yaml").write_text("{name: a, image: a, network: a, publish: [22:22]}")
    (document,) = Sources([str(file)], {}, []).documents
    assert parse_service(document.data).publish == ("22:22",)


def test_a_replica_leaves_the_endpoints_before_it_stops():
    assert service().stop.unready_first == "2s"
    assert service(ports={"http": 80}, route={"host": "a"}).stop.unready_first == "5s"


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"image": None, "exec": ["a"]}, "network.*image or sandbox"),
        ({"network": "host"}, "leave the key out"),
        ({"network": "none"}, "named none"),
        ({"network": [*"abcdefghi"]}, "at most 8"),
        ({"network": None, "aliases": "a"}, "aliases.*network: NAME"),
        ({"network": None, "publish": 80}, "publish.*network: NAME"),
        ({"network": None, "hostname": "mq"}, "hostname.*network: NAME"),
        ({"hostname": "x" * 64}, "hostname"),
        ({"hostname": "localhost"}, "the replica itself"),
        ({"aliases": ["a", "A"]}, "twice"),
        ({"aliases": ["Web"]}, "the service's name"),
        ({"aliases": ["a\n10.0.0.1 b"]}, "not a name"),
        ({"aliases": ["localhost"]}, "the replica itself"),
        ({"name": "localhost"}, "the replica itself"),
        ({"publish": ["80:81", "127.0.0.1:80:82"]}, "80/tcp is published twice"),
        ({"publish": "1-65"}, "at most 64"),
        ({"publish": ["1-64", "65"]}, "at most 64"),
        ({"publish": "0:80"}, "0 is not a port"),
        ({"publish": "65536"}, "not a port"),
        ({"publish": "9-8"}, "rising range"),
        ({"publish": "8-9:80"}, "differ in length"),
        ({"publish": "80/sctp"}, "neither tcp nor udp"),
        ({"publish": "[::1]:80:80"}, "only IPv4"),
        ({"publish": "node:80:80"}, "not an IPv4 address"),
        ({"publish": "127.0.0.1:80"}, "not a port mapping"),
        ({"publish": [{"80": 80}]}, "8080:80"),
        ({"publish": True}, "8080:80"),
    ],
)
def test_an_error_says_what_to_write(keys: dict[str, Any], message: str):
    with pytest.raises(ConfigError, match=message):
        service(**keys)


def test_a_job_has_only_a_network():
    keys: dict[str, Any] = {"name": "load", "image": "app", "network": "shop", "ports": {"a": 80}}
    spec = job_to_spec(Job(**keys))
    assert spec["network"] == {"names": ["shop"], "ports": [{"name": "a", "port": 80}]}
    assert job_to_spec(Job(**job_declaration_of("load", spec))) == spec
    for key, value in {"gang": True, "aliases": ["a"], "publish": ["80"]}.items():
        with pytest.raises(ConfigError, match=key):
            Job(**keys | {key: value})


def test_the_address_of_a_need_works_only_in_its_network():
    web = service(needs=["db"], env={"URL": "${DB_HOST}"})
    needed = {"kind": "service", "ports": {}}
    several = needed | {"network": "shop", "replicas": 2}
    assert "has 2 replicas" in str(missing_address(web, "db", several))
    assert missing_address(web, "db", needed | {"network": "shop"}) is None
    assert "add it to `network`" in str(missing_address(web, "db", needed | {"network": ["a"]}))


def test_a_need_that_nothing_leads_to_and_swapped_ports_are_warned_of() -> None:
    db = {"kind": "service", "network": "shop"}
    assert "add shop to its `network`" in unreachable_warning(["other"], "db", db)
    for change in ({"network": ["other"]}, {"network": ()}, {"publish": ["1"]}, {"kind": "job"}):
        assert not unreachable_warning(["other"], "db", db | change)
    (warning,) = swapped_warnings(["80:8083", "8080:80", "9000"], [80, "auto"])
    assert 'did you mean "8083:80"?' in warning

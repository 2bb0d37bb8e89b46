"""Private networks: no more is open than in Compose, and no key is dropped without a note."""

from collections.abc import Sequence
from typing import Any

import pytest

from tests.unit.compose.compose_entries import port, volume
from tests.unit.compose.projects import SAMPLE, by_name, named
from zlayer_native.compose.choices import Choices
from zlayer_native.compose.importing import Imported, import_project
from zlayer_native.compose.publishing import DEFAULT_ADDRESS_OPTION
from zlayer_native.compose.reading import Project
from zlayer_native.errors import ConfigError

IMAGES: dict[str, Any] = {
    "app": {},
    "redis": {},
    "mailer": {"Env": ["MAIL_HOST=relay.example"]},
    "checked": {"Healthcheck": {"Test": ["CMD-SHELL", "ok"], "Interval": 5 * 10**9, "Retries": 2}},
    "malformed": {"Healthcheck": {"Test": ["CMD", 1]}},
}


def read_config(image: str, arch: str) -> Any:
    if image not in IMAGES:
        raise ConfigError("its registry does not have it")
    return IMAGES[image]


def imported(services: dict[str, Any], outbound: Sequence[str] = (), **top: Any) -> Imported:
    usual = {"image": "app", "restart": "always"}
    model = {"name": "shop", "services": {name: usual | services[name] for name in services}, **top}
    choices = Choices(outbound=outbound)
    return import_project(Project(model, model, SAMPLE), read_config=read_config, choices=choices)


def values(result: Imported, key: str) -> dict[str, Any]:
    return {document["name"]: document[key] for document in result.documents if key in document}


def test_services_share_a_port_and_a_volume_without_a_note():
    keys = {"expose": ["80"], "volumes": [volume("data")], "scale": 2}
    result = imported({"a": keys, "b": keys, "c": {"volumes": [volume("own")]}})
    assert values(result, "network") == dict.fromkeys("abc", "shop")
    assert values(result, "replicas") == {"a": 2, "b": 2}
    assert [*values(result, "volumes")["c"]] == ["shop_own"]
    assert (result.notes, result.exposed, values(result, "publish")) == ([], [], {})


def test_networks_stay_apart_and_their_settings_are_named():
    networks = {
        "back": {"internal": True, "driver": "bridge", "ipam": {}, "new_key": 1},
        "same": {"name": "shop", "external": True},
    }
    attached = {"back": {"ipv4_address": "10.0.0.2"}, "same": None}
    result = imported({"a": {}, "b": {"networks": attached}}, networks=networks)
    assert values(result, "network") == {"a": "shop", "b": ["shop-2", "shop_back"]}
    assert named(result) == {
        "networks.new_key (back)",
        "networks.external (same)",
        "networks.name (same)",
        "networks.ipv4_address (b)",
    }


@pytest.mark.parametrize(
    ("mode", "network"),
    [
        ("host", None),
        ("none", "shop-b-alone"),
        ("container:x", "shop-b-alone"),
        ("service:a", "shop"),
    ],
)
def test_only_the_mode_host_gets_the_nodes_network(mode: str, network: str | None):
    result = imported({"a": {}, "b": {"network_mode": mode, "ports": [port(80)]}}, ["b"])
    assert values(result, "network").get("b") == network
    assert values(result, "publish") == {}
    assert ("network_mode (b)" in named(result)) == (mode != "none")


@pytest.mark.parametrize(
    "keys",
    [
        {"network_mode": "none"},
        {"network_mode": "service:vpn"},
        {"network_mode": "container:vpn"},
        {"networks": {"back": None}},
    ],
)
def test_a_service_loses_its_isolation_only_on_request(keys: dict[str, Any]):
    services = {"vpn": {"networks": {"back": None, "default": None}}, "torrent": keys}
    networks = {"back": {"internal": True}}
    with pytest.raises(ConfigError, match="--allow-outbound torrent") as raised:
        imported(services, networks=networks)
    assert len(raised.value.problems) == 1
    assert "torrent" in by_name(imported(services, ["torrent"], networks=networks))


@pytest.mark.parametrize(
    ("setting", "is_routed"),
    [
        ({"entrypoints": "web, websecure"}, True),
        ({"entryPoints": "vpn"}, False),
        ({"tls.options": "clients@file"}, False),
    ],
)
def test_a_restricted_router_gets_no_public_route(setting: dict[str, str], is_routed: bool):
    settings = {"rule": "Host(`admin.example.com`)", **setting}
    labels = {f"traefik.http.routers.admin.{key}": value for key, value in settings.items()}
    result = imported({"admin": {"labels": labels, "expose": ["80"]}})
    assert bool(values(result, "route")) == is_routed


@pytest.mark.parametrize(
    ("ports", "network", "publish", "note"),
    [
        ([port(80, published="81", host_ip="127.0.0.1")], {}, ["127.0.0.1:81:80"], "`select`"),
        ([port(80, published="81-89")], {}, ["81:80"], "share 81"),
        ([port(80, host_ip="127.0.0.1"), port(80)], {}, ["127.0.0.1:80:80"], "80:80 is left out"),
        ([*map(port, range(1, 70))], {}, ["1-64:1-64"], "first 64"),
        ([port(80)], {"driver_opts": {DEFAULT_ADDRESS_OPTION: "10.0.0.1"}}, ["10.0.0.1:80:80"], ""),
        ([{"target": 80}], {}, None, "closed"),
        ([port(80, host_ip="::1")], {}, None, "IPv4"),
        ([port(80, protocol="sctp")], {}, None, "neither"),
        ([port(80)], {"internal": True}, None, "does not publish"),
    ],
)
def test_published_ports(ports: list[Any], network: Any, publish: list[str] | None, note: str):
    result = imported({"web": {"ports": ports}}, ["web"], networks={"default": network})
    assert values(result, "publish").get("web") == publish
    assert note in "\n".join(result.notes)


def test_other_names_become_aliases_and_texts_keep_them():
    cache = {"image": "redis", "container_name": "c", "networks": {"default": {"aliases": ["a"]}}}
    variables = {"URL": "redis://c:6379", "SELF": "http://web:80", "API_HOST": "api"}
    web = {"links": ["cache:l"], "environment": variables}
    result = imported({"cache": cache, "web": web, "api": {"hostname": "h"}})
    assert values(result, "aliases") == {"cache": ["a", "c", "l"], "api": ["h"]}
    assert values(result, "env") == {"web": variables}
    assert values(result, "needs") == {"web": ["cache"]}
    assert values(result, "hostname") == {"api": "h"}
    assert named(result) == {"depends_on (web)"}


def test_a_host_name_is_left_out_only_if_it_is_ambiguous_or_invalid():
    hostnames = {"mq": "mq", "a": "same", "b": "same", "c": "localhost"}
    result = imported({name: {"hostname": hostname} for name, hostname in hostnames.items()})
    assert values(result, "hostname") == {"mq": "mq"}
    assert named(result) == {"hostname (a, b)", "hostname (c)"}


def test_an_ambiguous_alias_leads_nowhere():
    near, far = ({"networks": {name: {"aliases": ["db", "b"]}}} for name in ("near", "far"))
    result = imported({"a": near, "b": near, "c": far})
    assert values(result, "aliases") == {"c": ["db", "b"]}
    assert named(result) == {"networks.aliases (a, b)", "networks.aliases (a)"}


def test_a_service_that_may_end_is_a_job_by_its_name():
    ends = {"restart": "on-failure"}
    result = imported({"db-init": ends, "web": ends, "seeder": {}, "setup": ends | {"expose": [1]}})
    assert values(result, "kind") == {"db-init": "job"}
    assert by_name(result)["db-init"]["network"] == "shop"
    result = imported({"kafka-init-container": ends, "app-container": ends})
    assert values(result, "kind") == {"kafka-init-container": "job"}


def test_the_images_check_is_merged_with_the_files():
    checks = {"a": {}, "b": {"retries": 4}, "c": {"disable": True}, "d": {"test": ["CMD", "own"]}}
    result = imported({name: {"image": "checked", "healthcheck": checks[name]} for name in checks})
    of_image = {"exec": ["/bin/sh", "-c", "ok"], "every": "5s", "timeout": "30s", "failures": 2}
    assert values(result, "health") == {
        "a": of_image,
        "b": of_image | {"failures": 4},
        "d": {"exec": ["own"], "every": "30s", "timeout": "30s", "failures": 3},
    }


@pytest.mark.parametrize("image", ["missing", "malformed"])
def test_an_image_that_can_not_be_read_is_named(image: str):
    (note,) = imported({"web": {"image": image}}).notes
    assert note.startswith("healthcheck (web): the image was not read")


def test_a_need_replaces_no_variable_of_the_image_without_a_note():
    after_mail = {"depends_on": {"mail": {"condition": "service_started"}}}
    services = {image: {"image": image, **after_mail} for image in ("mailer", "app", "unread")}
    result = imported({"mail": {}, **services})
    assert values(result, "env") == {"mailer": {"MAIL_HOST": "${MAIL_HOST}"}}
    (note,) = (note for note in result.notes if "MAIL_HOST" in note)
    assert note.startswith("environment (unread): `needs` sets MAIL_HOST; if the image sets")


def test_a_service_does_not_wait_for_the_health_of_a_proxy_that_checks_it():
    started = {"condition": "service_started"}
    check = {"test": ["CMD", "wget", "http://app:8000/"]}
    services = {name: {"depends_on": {"proxy": started}} for name in ("app", "other")}
    proxy = {"healthcheck": check, "depends_on": {"first": started}}
    result = imported({"first": {}, "proxy": proxy, **services})
    assert values(result, "needs") == {"proxy": ["first"], "app": ["first"], "other": ["proxy"]}
    assert {"depends_on (app)", "depends_on (other)"} <= named(result)

"""What Compose's keys become, and that none is dropped without a note."""

from pathlib import Path
from typing import Any

import pytest

from tests.unit.compose.compose_entries import port, volume
from tests.unit.compose.projects import SAMPLE, by_name, imported, named, recorded
from zlayer_native.compose.importing import Imported, import_project
from zlayer_native.compose.keys import ADVICE_ON_HOST
from zlayer_native.errors import ConfigError
from zlayer_native.model.applications.sources import Sources

_STARTED = {"condition": "service_started", "required": True}


def bind(source: str, **keys: Any) -> dict[str, Any]:
    return volume(source, type="bind", **keys)


def exposed(result: Imported) -> list[str]:
    return [line.partition(": ")[0] for line in result.exposed]


def test_the_sample():
    result = import_project(recorded(), SAMPLE, is_private=False)
    assert result.text() == (SAMPLE / "imported.txt").read_text()
    assert {one.name: one.value for one in result.secrets} == {
        "shop-cache-command": b"hush hush",
        "shop-db-password": b"hush$db",
        "shop-db-password-initial": b"hush$db",
        "shop-licence": b"hush42x",
        "shop-mail-token": None,
        "shop-signing": b"hush-signing",
    }
    assert named(result) == {
        "cap_add (cache)",
        "container_name (db)",
        "depends_on (migrate, web)",
        "depends_on (web)",
        "environment (migrate, web)",
        "ports (web 80:8000)",
        "ports (web)",
        "profiles (debug)",
    }
    (downtime,) = (one for one in result.notes if "answers 503" in one)
    assert downtime.endswith("pass `${PORT_HTTP}` to the program")  # Its volume is shared.
    assert "delete `update.order`" in downtime
    assert exposed(result) == ["warning", "expose (cache:6379, db:5432)"]


def test_texts_are_read_back_as_they_were(tmp_path: Path):
    texts = [
        "1e3",
        "0o7",
        "089",
        "no",
        "null",
        "~",
        "",
        " a",
        "a\n---\nb\n",
        "é\x1b",
        "{a}",
        "1:30",
    ]
    variables = {f"V{number}": text for number, text in enumerate(texts)}
    file = tmp_path / "app.yaml"
    file.write_text(imported({"web": {"environment": variables, "command": texts}}).text(), "ascii")
    (document,) = Sources([str(file)], {}, []).documents
    assert (document.data["env"], document.data["args"]) == (variables, texts)


def test_every_key_without_an_equivalent_is_named():
    keys = {*ADVICE_ON_HOST, "new_key", "deploy.new_key"}
    keys -= {"networks", "healthcheck.start_interval", "logging.options"}
    web: dict[str, Any] = {"networks": {"back": None}}
    for key in keys:
        block = web
        *above, last = key.split(".")
        for one in above:
            block = block.setdefault(one, {})
        block[last] = "other"
    result = imported({"web": web}, models={"llm": {}})
    assert named(result) == {"models", *(f"{key} (web)" for key in keys | {"networks"})}


def test_a_variable_without_a_value_is_named():
    assert named(imported({"web": {"environment": {"DEBUG": None}}})) == {"environment (DEBUG)"}


def test_defaults_need_no_note():
    web = {"networks": {"default": None}, "privileged": False, "deploy": {"placement": {}}}
    assert imported({"web": web | {"ports": [port(80)], "restart": "always"}}).notes == []


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({"pull_policy": "always", "init": True}, {"pull": None, "init": None}),
        ({"image": "", "build": {"context": "."}}, {"image": "registry.example.com/shop-web"}),
        ({"entrypoint": [], "command": ["a"]}, {"exec": ["a"], "args": None}),
        ({"entrypoint": ["a", ""]}, {"exec": ["a", ""]}),
        ({"gpus": [{"count": 2}, {"count": 1}]}, {"resources": {"devices": {"gpu": 3}}}),
        ({"user": "1:2", "working_dir": "/a"}, {"user": "1:2", "workdir": "/a"}),
        ({"platform": "linux/arm64/v8"}, {"arch": "arm64"}),
        ({"healthcheck": {"test": ["NONE"]}}, {"health": None}),
        ({"stop_grace_period": "1m30.5s"}, {"stop": {"timeout": "90500ms"}}),
        ({"restart": "on-failure:3"}, {"kind": None, "restart": {"give_up": 3}}),
        ({"restart": "no"}, {"kind": "job"}),
        ({"restart": "no", "ports": [port(80)]}, {"kind": None}),
        ({"scale": 0}, {"replicas": 0}),
        ({"deploy": {"mode": "global"}}, {"kind": "per_node"}),
        ({"deploy": {"placement": {"constraints": ["node.labels.a == b"]}}}, {"select": "a=b"}),
        ({"mem_reservation": "1048576"}, {"resources": {"memory": "1MiB"}}),
        ({"cpus": 0.5}, {"resources": {"cpu": 0.5, "limit": "hard"}}),
        ({"gpus": [{"count": 2}]}, {"resources": {"devices": {"gpu": 2}}}),
        ({"logging": {"options": {"max-size": "5m"}}}, {"logs": {"max_bytes": "5MiB"}}),
        ({"expose": ["53/udp", "80-81"]}, {"ports": {"udp-53": 53, "tcp-80": 80, "tcp-81": 81}}),
        ({"image": "redis", "command": ["--port", "7000"]}, {"ports": None}),
    ],
)
def test_a_key_is_carried_over(keys: dict[str, Any], expected: dict[str, Any]):
    web = by_name(imported({"web": keys}))["web"]
    assert {key: web.get(key) for key in expected} == expected


def test_hosts_become_needs_and_other_words_do_not():
    variables = {"DB_USER": "a", "URL": "a://a:a@b/a", "SMTP_HOST": "c", "ALLOWED_HOSTS": "a"}
    web = {"environment": variables, "command": ["wait", "d:9000", "a", "/a/a.a"]}
    found = by_name(imported({"web": web, **{name: {} for name in "abcd"}}))
    assert found["web"]["needs"] == ["b", "c", "d"]
    assert found["d"]["ports"] == {"tcp-9000": 9000}


def test_a_host_that_would_make_a_cycle_is_named():
    api = {"environment": {"FRONT_URL": "http://front"}}
    result = imported({"api": api, "front": {"depends_on": {"api": _STARTED}}})
    assert "needs" not in by_name(result)["api"]
    assert named(result) == {"depends_on (api)", "environment (front)"}


def test_a_port_on_loopback_is_named_because_it_opens():
    result = imported({"web": {"ports": [port(80, host_ip="127.0.0.1")]}})
    assert exposed(result) == ["warning", "expose (web:80)"]


def test_unknown_ports_and_stores_without_a_password_are_named():
    services = {"cache": {"image": "redis"}, "search": {}, "web": {"ports": [port(80)]}}
    result = imported(services)
    assert exposed(result) == [
        "warning",
        "expose (cache:6379)",
        "expose (cache)",
        "expose (search)",
    ]
    assert "no password" in result.exposed[2]
    assert imported({"cache": {"image": "redis", "network_mode": "host"}}).exposed == []


@pytest.mark.parametrize(
    ("keys", "stops_first", "stays"),
    [
        ({"volumes": [bind("/srv/data")]}, True, True),
        ({"volumes": [bind("/srv/data")], "expose": ["5432"]}, True, True),
        ({"volumes": [volume("disk")]}, True, True),
        ({"volumes": [bind("/srv/data")], "scale": 2}, True, False),
        ({"volumes": [bind("/srv/data")], "deploy": {"mode": "global"}}, True, False),
        ({"volumes": [volume("data")]}, True, False),
        ({"volumes_from": ["backup"]}, True, False),
        ({"volumes_from": ["backup:ro"]}, False, False),
        ({"volumes": [bind("/srv/data", read_only=True)]}, False, False),
        ({"volumes": [bind("/etc/localtime")]}, False, False),
        ({"volumes": [bind("/srv/data")], "restart": "no"}, False, False),
    ],
)
def test_a_replica_and_its_replacement_never_write_to_one_folder(
    keys: dict[str, Any], stops_first: bool, stays: bool
):
    disk = {"driver_opts": {"o": "bind", "device": "/srv/data"}}
    result = imported({"db": keys, "backup": {"volumes": [volume("data")]}}, volumes={"disk": disk})
    db = by_name(result)["db"]
    assert db.get("update") == ({"order": "stop_first"} if stops_first else None)
    assert db.get("disconnect") == ({"replace": False} if stays else None)


def test_start_first_is_kept_only_without_a_writable_folder():
    keys = {"deploy": {"update_config": {"order": "start-first"}}}
    result = imported({"web": keys, "db": {**keys, "volumes": [bind("/srv/data")]}})
    assert [one["update"]["order"] for one in result.documents] == ["start_first", "stop_first"]
    assert "deploy.update_config.order (db)" in named(result)


def test_a_service_without_restart_is_named_if_it_may_run_once():
    services: dict[str, dict[str, Any]] = {
        "loader": {},
        "seed": {"image": "postgres", "command": ["psql"]},
        "cache": {"image": "redis"},
        "web": {"ports": [port(80)], "depends_on": {"loader": _STARTED}},
    }
    result = imported({name: {**keys, "restart": None} for name, keys in services.items()})
    assert "restart (loader, seed)" in named(result)


def test_an_empty_command_is_named_unless_there_is_an_entrypoint():
    result = imported({"a": {"command": []}, "b": {"command": [], "entrypoint": ["run"]}})
    assert named(result) == {"command (a)"}


def test_a_mounted_file_that_becomes_a_secret_is_named(tmp_path: Path):
    (file := tmp_path / "app.ini").write_text("password=hush42x\n")
    result = imported({"web": {"volumes": [bind(str(file), read_only=True)]}}, tmp_path)
    assert named(result) == {"volumes (app.ini)"}
    assert f"`zlayerd secret put {result.secrets[0].name} FILE`" in result.notes[0]


def test_two_services_on_one_port_need_two_nodes():
    (note,) = imported({name: {"ports": [port(80)]} for name in "ab"}).notes
    assert note.startswith("ports (a, b): all listen on port 80 of the host's network")


def test_two_services_on_one_port_and_one_node_are_refused():
    services = {
        "a": {"ports": [port(80)], "volumes": [volume("one")]},
        "between": {"volumes": [volume("one"), volume("two", "/two")]},
        "b": {"expose": ["80"], "volumes": [volume("two")]},
    }
    with pytest.raises(ConfigError, match="a and b both listen on port 80"):
        imported(services)


def test_replicas_share_a_named_volume_and_not_an_anonymous_one():
    mounts = [volume("data", volume={"nocopy": True}), {"type": "volume", "target": "/a/cache"}]
    assert by_name(imported({"web": {"scale": 2, "volumes": mounts}}))["web"]["volumes"] == {
        "shop_data": {"at": "/data", "shared": True},
        "cache": {"at": "/a/cache", "seed": True},
    }


def test_an_anonymous_volume_with_a_subpath_stays_anonymous():
    mount = {"type": "volume", "target": "/cache", "volume": {"subpath": "a"}}
    result = imported({"web": {"volumes": [mount]}, "api": {"volumes": [mount]}})
    for document in result.documents:
        assert document["volumes"] == {"cache": {"at": "/cache", "seed": True}}
    assert "volumes.volume.subpath (web, api)" in named(result)
    assert not result.has_data


def test_a_folder_that_may_have_data_is_never_replaced_by_its_files(tmp_path: Path):
    for name in ("data/table", "conf/a.conf", "empty/.gitkeep"):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text("text")
    (tmp_path / "large").write_text("a" * 50_000)
    targets = {"data": "/data", "conf": "/etc/app", "empty": "/empty", "large": "/large"}
    targets |= {"/etc/localtime": "/etc/localtime", "/var/run/docker.sock": "/docker.sock"}
    mounts = [
        {"type": "bind", "source": str(tmp_path / a), "target": b} for a, b in targets.items()
    ]
    result = imported({"web": {"volumes": mounts}}, tmp_path)
    web = by_name(result)["web"]
    assert web["files"] == {"a.conf": {"from": "conf/a.conf", "at": "/etc/app/a.conf"}}
    assert web["volumes"] == {
        "data": {"host": f"{tmp_path}/data", "at": "/data"},
        "large": {"host": f"{tmp_path}/large", "at": "/large"},
        "localtime": {"host": "/etc/localtime", "at": "/etc/localtime"},
        "empty": {"at": "/empty"},
    }
    subjects = (
        f"{tmp_path}/data, {tmp_path}/large",
        "./conf",
        "./data",
        "./empty",
        "./large",
        "web",
    )
    assert named(result) == {f"volumes ({one})" for one in subjects}


def test_a_route_keeps_its_middlewares():
    labels = {
        "traefik.http.routers.plain.rule": "Host(`a.example.com`)",
        "traefik.http.routers.safe.rule": "Host(`a.example.com`) || Host(`b.example.com`)",
        "traefik.http.routers.safe.tls": "true",
        "traefik.http.routers.safe.middlewares": "staff@docker, limit@file",
        "traefik.http.services.web.loadbalancer.server.port": "3000",
    }
    assert by_name(imported({"web": {"labels": labels}}))["web"]["route"] == {
        "host": ["a.example.com", "b.example.com"],
        "port": "tcp-3000",
        "middlewares": ["staff", "limit@file"],
    }


def test_a_rule_that_a_route_would_widen_gives_no_route():
    labels = {"traefik.http.routers.a.rule": "Host(`a.example.com`) && ClientIP(`10.0.0.0/8`)"}
    result = imported({"web": {"labels": labels, "ports": [port(80)]}})
    assert "route" not in by_name(result)["web"]
    assert named(result) == {"labels (web)"}


@pytest.mark.parametrize(
    ("services", "message"),
    [
        ({}, "starts no service"),
        ({"_web": {}, "db": {}}, "can't have the names _web: rename them"),
        ({"web": {"image": "app:"}}, "web: .*image"),
    ],
)
def test_an_unsupported_compose_service_is_rejected(services: dict[str, Any], message: str):
    with pytest.raises(ConfigError, match=message):
        imported(services)


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        ({"tmpfs": ["/scratch:size=1m"]}, "/scratch, so it exists only if the image has it"),
        ({"volumes": [{"type": "tmpfs", "target": "/scratch"}]}, "/scratch, so it exists only"),
        ({"volumes": [{"type": "volume", "target": "/a"}], "restart": "no"}, "/a, so it exists"),
        ({"volumes": [volume("files")]}, "common-files is left out"),
        ({"platform": "linux/amd64/v3"}, "variant v3"),
        ({"stop_signal": "SIGTERM"}, "STOPSIGNAL"),
        ({"logging": {"options": {"max-size": "1k"}}}, "raised to 128KiB"),
        ({"deploy": {"update_config": {"parallelism": 0}}}, "one at a time"),
        ({"gpus": [{"count": 1, "driver": "amd"}]}, "`driver`"),
    ],
)
def test_a_value_that_differs_from_composes_is_named(keys: dict[str, Any], words: str):
    result = imported({"web": keys}, volumes={"files": {"name": "common-files"}})
    assert any(words in note for note in result.notes), result.notes

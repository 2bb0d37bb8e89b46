"""Importing an edited file gives no service the secret of another."""

from __future__ import annotations

import itertools
from pathlib import Path
from typing import Any

import pytest

from tests.unit.client.compose.compose_entries import port, volume
from tests.unit.client.compose.projects import SAMPLE, by_name, imported
from zlayer_native.client.compose.importing import Imported, import_project
from zlayer_native.client.compose.reading import Project


def stored(result: Imported) -> dict[str, bytes | None]:
    return {secret.name: secret.value for secret in result.secrets}


def test_adding_a_service_changes_the_value_of_no_secret(tmp_path: Path):
    def mounting(name: str) -> dict[str, Any]:
        (file := tmp_path / name / "app.ini").parent.mkdir()
        file.write_text(f"password=hush-of-{name}")
        return {"volumes": [volume(str(file), "/app.ini", type="bind")]}

    keys = {
        "mail": "API_KEY",
        "a-b": "API_KEY",
        "a_b": "api_key",
        "web": "MAIL_API_KEY",
        "long-1": "X" * 60 + "_TOKEN",
        "long-2": "X" * 60 + "_TOKEN",
    }
    services = {name: {"environment": {key: f"hush-of-{name}"}} for name, key in keys.items()}
    services |= {name: mounting(name) for name in ("left", "right")}
    for names in itertools.combinations(services, 3):
        after = stored(imported({name: services[name] for name in names}, tmp_path))
        assert len(after) == 3
        assert after == stored(imported({name: services[name] for name in names[::-1]}, tmp_path))
        for earlier in (*itertools.combinations(names, 1), *itertools.combinations(names, 2)):
            before = stored(imported({name: services[name] for name in earlier}, tmp_path))
            assert before.items() <= (before | after).items(), (earlier, names)


def test_a_name_is_not_freed_because_its_value_is_now_shared():
    variables = {
        "alerts": {"TOKEN": "hush-mail"},
        "billing": {"API_KEY": "hush-billing"},
        "mail": {"API_KEY": "hush-mail"},
    }
    result = imported({name: {"environment": own} for name, own in variables.items()})
    assert stored(result) == {"shop-token": b"hush-mail", "shop-billing-api-key": b"hush-billing"}


def test_a_new_variable_of_the_project_does_not_take_a_services_name():
    values = {"billing": "zlayerstandinaz", "mail": "hush-mail"}
    services = {name: {"image": "app", "environment": {"TOKEN": values[name]}} for name in values}
    model = {"name": "shop", "services": services}
    project = Project(model, model, SAMPLE, {"TOKEN": "hush-new"}, {"zlayerstandinaz": "TOKEN"})
    assert stored(import_project(project)) == {
        "shop-billing-token": b"hush-new",
        "shop-mail-token": b"hush-mail",
    }


@pytest.mark.parametrize(
    ("keys", "is_server"),
    [
        ({}, True),
        ({"command": ["-c", "fsync=off"]}, True),
        ({"command": ["postgres", "-c", "fsync=off"]}, True),
        ({"command": ["sh", "-ec", "sleep 1; exec docker-entrypoint.sh postgres"]}, True),
        ({"entrypoint": ["/start.sh"], "ports": [port(5432)]}, True),
        ({"entrypoint": ["/start.sh"], "volumes": [volume("data", "/var/lib/postgresql")]}, True),
        ({"entrypoint": ["/backup.sh"], "volumes": [volume("dumps")]}, False),
        ({"command": ["sh", "-c", "while sleep 9; do pg_dump -U postgres postgres; done"]}, False),
    ],
)
def test_only_a_databases_server_keeps_the_first_password(keys: dict[str, Any], is_server: bool):
    password = {"environment": {"PASSWORD": "hush"}}
    service = by_name(
        imported({"pg": {"image": "postgres:17", **password, **keys}, "web": password})
    )["pg"]
    assert service["env_from_secret"]["PASSWORD"] == "shop-password" + "-initial" * is_server
    assert is_server or "ports" not in service

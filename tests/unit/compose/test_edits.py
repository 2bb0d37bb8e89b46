"""Importing an edited file gives no service the secret of another."""

import itertools
from pathlib import Path
from typing import Any

import pytest

from tests.unit.compose.compose_entries import port, volume
from tests.unit.compose.projects import SAMPLE, by_name, imported
from zlayer_native.compose.importing import Imported, import_project
from zlayer_native.compose.reading import Project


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


def with_variables(after: Imported | None = None, **variables: dict[str, str]) -> Imported:
    return imported({name: {"environment": own} for name, own in variables.items()}, after=after)


def names_by_service(result: Imported) -> dict[str, set[str]]:
    return {
        name: {*document.get("env_from_secret", {}).values()}
        for name, document in by_name(result).items()
    }


def test_no_edit_stores_a_value_for_a_service_that_the_file_does_not_give_it():
    """Tries every edit of two services with one password each, including adding and removing."""
    settings = [None, *itertools.product(("API_KEY", "TOKEN"), ("hush-1", "hush-2"))]
    files = [
        {name: dict([setting]) for name, setting in zip("ab", pair, strict=True) if setting}
        for pair in itertools.product(settings, repeat=2)
        if any(pair)
    ]
    for old_file in files:
        old = with_variables(**old_file)
        old_names = names_by_service(old)
        for new_file in files:
            new = with_variables(old, **new_file)
            new_names, edit = names_by_service(new), (old_file, new_file)
            for name in stored(old).keys() & stored(new).keys():
                users = {service for service in old_names if name in old_names[service]}
                assert any(name in new_names.get(service, ()) for service in users), edit
                for service in users & new_file.keys():
                    for key in old_file[service].keys() & new_file[service].keys():
                        assert stored(new)[name] == new_file[service][key].encode(), edit
            if new_file == old_file:
                assert new == old
        assert with_variables(new, **new_file) == new


def test_a_replaced_service_keeps_its_name_through_later_imports():
    first = with_variables(mail={"API_KEY": "hush-mail"})
    without = with_variables(first, web={})
    replaced = with_variables(without, billing={"API_KEY": "hush-billing"})
    assert stored(replaced) == {"shop-billing-api-key": b"hush-billing"}
    assert stored(with_variables(replaced, mail={"API_KEY": "hush-mail"})) == stored(first)


def test_a_name_stays_when_its_value_changes_or_other_users_come_and_go():
    result = None
    for variables in (
        {"web": {"API_KEY": "hush-1"}},
        {"web": {"API_KEY": "hush-2"}},
        {"cron": {"API_KEY": "hush-2"}, "web": {"API_KEY": "hush-2"}},
        {"cron": {"TOKEN": "hush-3"}, "web": {"API_KEY": "hush-2"}},
    ):
        result = with_variables(result, **variables)
        assert names_by_service(result)["web"] == {"shop-api-key"}


def test_a_service_does_not_return_to_a_name_that_has_its_old_value():
    mail = {"API_KEY": "hush-2"}
    first = with_variables(mail={"API_KEY": "hush-1"})
    both = with_variables(first, billing={"API_KEY": "hush-billing"}, mail=mail)
    assert stored(with_variables(both, mail=mail)) == {"shop-mail-api-key": b"hush-2"}


def test_a_password_inside_texts_gets_new_names_when_its_users_part():
    def urls(**passwords: str) -> dict[str, dict[str, str]]:
        return {name: {"URL": f"db://me:{text}@far"} for name, text in passwords.items()}

    first = with_variables(None, **urls(a="hush-1", b="hush-1"))
    assert not stored(first).keys() & stored(with_variables(first, **urls(a="hush-2", b="hush-1")))


def test_passwords_of_one_command_do_not_exchange_their_secrets():
    options = ["--db-password=hush-db", "--api-token=hush-api"]
    first = imported({"web": {"command": options}})
    assert imported({"web": {"command": options}}, after=first) == first
    edited = stored(imported({"web": {"command": options[::-1]}}, after=first))
    assert stored(first).items() <= (stored(first) | edited).items()


def test_files_of_one_name_do_not_exchange_their_secrets(tmp_path: Path):
    mounts = []
    for name in ("left", "right"):
        (file := tmp_path / name / "app.ini").parent.mkdir()
        file.write_text(f"password=hush-of-{name}")
        mounts.append(volume(str(file), f"/{name}.ini", type="bind"))
    first = imported({"web": {"volumes": mounts}}, tmp_path)
    for services in ({"web": {"volumes": mounts[::-1]}}, {"other": {"volumes": mounts[1:]}}):
        edited = stored(imported(services, tmp_path, first))
        assert stored(first).items() <= (stored(first) | edited).items()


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

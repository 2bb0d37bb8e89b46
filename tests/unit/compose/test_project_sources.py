"""What an import makes of a project's own Dockerfiles, files and folders, and of its options."""

import tarfile
from io import BytesIO
from pathlib import Path
from typing import Any

import pytest

from tests.unit.compose.projects import by_name
from zlayer_native import ConfigError, Service
from zlayer_native.compose.choices import Choices
from zlayer_native.compose.importing import Imported, import_project
from zlayer_native.compose.reading import Project
from zlayer_native.compose.secret_lock import read_data_folders, read_lock, write_lock
from zlayer_native.model.documents.local_files import resolve


class Checkout:
    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def write(self, name: str, text: str = "text", mode: int = 0o644) -> None:
        (file := self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(mode)

    def mounting(self, *mounts: str) -> dict[str, Any]:
        """The keys of a service with mounts in Compose's short form."""
        volumes = [
            {"type": "bind", "source": str(self.folder / source), "target": target}
            | ({"read_only": True} if flags else {})
            for source, target, *flags in (mount.split(":") for mount in mounts)
        ]
        return {"image": "app", "restart": "always", "volumes": volumes}

    def imported(
        self, services: dict[str, Any], data_folders: Any = (), /, **choices: Any
    ) -> Imported:
        model = {"name": "shop", "services": services}
        return import_project(
            Project(model, model, self.folder),
            self.folder,
            is_private=True,
            data_folders=data_folders,
            choices=Choices(**choices),
        )


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Checkout:
    monkeypatch.chdir(tmp_path)
    return Checkout(tmp_path)


def notes(result: Imported) -> str:
    return "\n".join(result.notes)


def test_services_with_one_build_get_one_image(checkout: Checkout):
    build = {"context": str(checkout.folder), "dockerfile": "Dockerfile", "args": {"A": "1 2"}}
    services = {
        "web": {"build": build, "image": "app"},
        "api": {"build": build},
        "cron": {"image": "app:latest"},
        "tests": {"build": build | {"target": "test", "dockerfile": "ci/Dockerfile", "ssh": ["a"]}},
        "db": {"image": "postgres"},
    }
    result = checkout.imported(services, registry="registry.example.com/team/")
    found = by_name(result)
    images = {name: document["image"].rpartition("team/")[2] for name, document in found.items()}
    shared = dict.fromkeys(("web", "api", "cron"), "shop-api")
    assert images == {**shared, "tests": "shop-tests", "db": "postgres"}
    assert found["cron"]["image_build"] == {"context": ".", "args": {"A": "1 2"}}
    assert (
        found["tests"]["image_build"].items()
        >= {"target": "test", "dockerfile": "ci/Dockerfile"}.items()
    )
    assert "build.ssh (tests): left out" in notes(result)
    assert "--registry PREFIX" in notes(checkout.imported(services))


def test_a_password_among_the_build_arguments_is_not_written(checkout: Checkout):
    build = {"context": str(checkout.folder), "args": {"NPM_TOKEN": "hunter2-hunter2"}}
    result = checkout.imported({"web": {"build": build}}, registry="localhost:5000")
    assert by_name(result)["web"]["image_build"]["args_from_env"] == ["NPM_TOKEN"]
    assert "hunter2" not in result.text() + notes(result)


def test_scripts_large_files_and_read_only_folders_are_shipped(checkout: Checkout):
    checkout.write("run", "#!/bin/sh\n", 0o755)
    checkout.write("dump.sql", "-- rows\n" * 10_000)
    for number in range(20):
        checkout.write(f"site/{number}.html")
    web = checkout.mounting(
        "run:/run.sh", "dump.sql:/docker-entrypoint-initdb.d/a.sql", "site:/www:ro"
    )
    document = by_name(checkout.imported({"web": web}))["web"]
    assert document["mounts"] == {
        "/run.sh": "run",
        "/docker-entrypoint-initdb.d/a.sql": "dump.sql",
        "/www": "site",
    }
    assert not document.keys() & {"volumes", "files"}


def test_a_password_in_a_shipped_folder_is_in_a_secret_and_not_in_the_artifact(checkout: Checkout):
    checkout.write("app/start.sh", "#!/bin/sh\nDB_PASSWORD=open-sesame serve\n", 0o755)
    checkout.write("app/settings.py", "PASSWORD = 'open-sesame'\n")
    checkout.write("app/login.py", "connect(password=password)\n")
    result = checkout.imported({"web": checkout.mounting("app:/app:ro")})
    web = by_name(result)["web"]
    assert web["files"] == {
        "settings.py": {"secret": "shop-settings-py", "at": "/app/settings.py"},
        "start.sh": {"secret": "shop-start-sh", "at": "/app/start.sh", "mode": "0555"},
    }
    archive = b"".join(resolve(Service(**web)).upload.chunks())
    assert b"open-sesame" not in archive
    with tarfile.open(fileobj=BytesIO(archive)) as tar:
        assert {member.name: member.size > 0 for member in tar} == {
            "login.py": True,
            "settings.py": False,
            "start.sh": False,
        }


def test_what_a_service_can_write_to_is_shipped_only_on_request(checkout: Checkout):
    checkout.write("uploads/photo")
    checkout.write("shop.db", "rows" * 20_000)
    services = {
        "web": checkout.mounting("uploads:/uploads", "shop.db:/shop.db"),
        "proxy": checkout.mounting("uploads:/www:ro"),
    }
    result = checkout.imported(services)
    for document in result.documents:
        assert not document.keys() & {"mounts", "files"}
        assert document["volumes"]["uploads"]["host"] == str(checkout.folder / "uploads")
    assert "import with --ship ./uploads" in notes(result)
    found = by_name(checkout.imported(services, shipped=[Path("./uploads")]))
    assert found["web"]["mounts"] == {"/uploads": {"path": "uploads", "writable": True}}
    assert found["proxy"]["mounts"] == {"/www": "uploads"}


def test_a_folder_that_became_a_volume_stays_one_when_the_checkout_gets_files(checkout: Checkout):
    services = {"web": checkout.mounting("state:/etc/app")}
    first = checkout.imported(services)
    write_lock(lock := checkout.folder / "lock", first.holders, first.data_folders)
    checkout.write("state/users.conf")
    assert read_lock(lock) == {}
    assert checkout.imported(services, read_data_folders(lock)).documents == first.documents


def test_an_option_corrects_each_guess_between_job_and_service(checkout: Checkout):
    services = {"db-init": {"image": "app"}, "mail": {"image": "app", "restart": "no"}}
    services |= {"report": {"image": "app"}}
    guessed = checkout.imported(services)
    assert [document.get("kind") for document in guessed.documents] == ["job", "job", None]
    for name, option in (("db-init", "--service"), ("mail", "--service"), ("report", "--job")):
        assert any(f"({name})" in note and option in note for note in guessed.notes)
    chosen = checkout.imported(services, jobs=["report"], services=["db-init", "mail"])
    assert [document.get("kind") for document in chosen.documents] == [None, None, "job"]
    assert "restart" not in notes(chosen)


@pytest.mark.parametrize(
    ("choices", "message"),
    [
        ({"jobs": ["wbe"]}, "--job: there is no service"),
        ({"jobs": ["web"], "services": ["web"]}, "keep one of them"),
        ({"shipped": [Path("other")]}, "no service mounts other; they mount ./app"),
        ({"shipped": [Path("app")]}, "neither a file nor a folder"),
        ({"registry": "https://Registry"}, "--registry: expected"),
    ],
)
def test_an_option_that_does_not_fit_is_refused(checkout: Checkout, choices: Any, message: str):
    with pytest.raises(ConfigError, match=message):
        checkout.imported({"web": checkout.mounting("app:/app")}, **choices)


@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ({"environment": {"DB": "tcp://shop-db-1:5432"}}, "shop-db-1"),
        ({"command": ["wait", "db.shop_default"]}, "db.shop_default"),
        ({"environment": {"API": "http://172.17.0.1:80"}}, "172.17.0.1"),
        ({"command": ["ping", "db"], "network_mode": "host"}, "NET_RAW"),
        ({"command": ["ping", "db"], "cap_add": ["NET_RAW"]}, None),
        ({"command": ["redis-cli", "ping", "x"], "network_mode": "host"}, None),
    ],
)
def test_a_missing_default_of_docker_is_named(checkout: Checkout, keys: Any, named: str | None):
    result = checkout.imported({"web": {"image": "app", **keys}, "db": {"image": "app"}})
    found = [note for note in result.notes if note.startswith(("defaults", "cap_add"))]
    assert [named in note for note in found] == ([True] if named else [])

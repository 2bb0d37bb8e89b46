"""`zlayerd new` gives an application its other processes, its data and its variables."""

from pathlib import Path

import pytest

from tests.unit.scaffolding.projects import FASTAPI, FLASK, SQLITE, django, new

MIGRATE = "python manage.py migrate --no-input"
COLLECT = "python manage.py collectstatic --no-input"
FROM_URL = "import dj_database_url\nDATABASES = {'default': dj_database_url.config(%s)}\n"
STATIC_APP = "INSTALLED_APPS = ['django.contrib.staticfiles']\n"


def test_other_processes_of_a_procfile_need_the_release_and_do_not_start(tmp_path: Path) -> None:
    procfile = "release: ./manage.py migrate\nweb: gunicorn conf.wsgi\nmail_queue: celery worker\n"
    written = new(tmp_path, django(FROM_URL % "", Procfile=procfile))
    release, worker = written.others
    assert (release["kind"], release["exec"]) == ("job", ["./manage.py", "migrate"])
    assert (worker["name"], worker["exec"]) == ("shop-mail-queue", ["celery", "worker"])
    assert written.main["needs"] == worker["needs"] == [release["name"]]
    assert written.file.text.count("requirements.txt") == 1
    assert worker["replicas"] == 0
    assert "give shop-mail-queue `replicas: 1`" in written.file.steps[-1]


def test_without_web_only_a_process_that_lasts_is_started(tmp_path: Path) -> None:
    written = new(tmp_path / "a", {"Procfile": "seed: ./seed\nworker: ./work\n"})
    assert (written.command, written.others[0]["replicas"]) == ("./work", 0)
    assert new(tmp_path / "b", {"Procfile": "seed: ./seed\n"}).file.subject is None


@pytest.mark.parametrize(
    "line",
    [
        "./serve --db-port 5432 --port %s",
        "./serve --redis.port=6379 --port=%s",
        "./wait-for --port 5432 && ./serve --port %s",
        "gunicorn -b :%s app & flower --port 5555",
    ],
)
def test_only_the_port_that_the_server_listens_on_is_replaced(tmp_path: Path, line: str) -> None:
    command = new(tmp_path, {"Procfile": f"web: {line % 8000}"}).command
    assert command.removeprefix("sh -c ") in (line % "${PORT}", line % "${PORT_HTTP}")


@pytest.mark.parametrize(
    "database",
    [FROM_URL % "", FROM_URL % "default='sqlite:///db.sqlite3'", SQLITE],
    ids=["server", "url", "file"],
)
def test_a_database_that_outlives_replicas_is_migrated_once(tmp_path: Path, database: str) -> None:
    written = new(tmp_path, django(database))
    (job,) = written.others
    assert (" ".join(job["exec"]), written.main["needs"]) == (MIGRATE, [job["name"]])
    assert "migrate" not in written.command


def test_a_database_that_is_not_kept_is_migrated_by_each_replica(tmp_path: Path) -> None:
    written = new(tmp_path, django(SQLITE.replace("'db'", "somewhere()")))
    assert "conf/settings.py:2 is not kept yet" in " ".join(written.file.notes)
    assert written.command.startswith(f"sh -c {MIGRATE} && exec gunicorn")
    assert written.others == []


def test_tables_that_only_the_script_would_create_are_created(tmp_path: Path) -> None:
    app = f"{FLASK}URI = 'sqlite:///a.db'\nif __name__ == '__main__':\n    db.create_all()\n"
    assert new(tmp_path, {"app.py": app}).others[0]["exec"][-1].endswith("db.create_all()")


def test_a_setup_that_may_drop_the_tables_is_named_and_not_run(tmp_path: Path) -> None:
    app = f"{FLASK}if __name__ == '__main__':\n    if '--reset' in argv:\n        init_db()\n"
    written = new(tmp_path, {"app.py": app})
    assert "init_db" not in written.file.text
    assert "app.py:5 creates the tables, but is not run" in written.warnings


@pytest.mark.parametrize(
    ("name", "text"),
    [("init_db.py", ""), ("tools/seed.py", "if __name__ == '__main__':\n    create_tables()")],
)
def test_a_script_that_creates_the_tables_is_named(tmp_path: Path, name: str, text: str) -> None:
    written = new(tmp_path, {"app.py": FLASK, name: text})
    assert name not in written.file.text
    assert f"{name} creates the tables, but is not run" in written.warnings


def test_static_files_that_are_served_from_their_apps_are_not_collected(tmp_path: Path) -> None:
    written = new(tmp_path, django(f"{STATIC_APP}STATIC_ROOT = root_or_none()"))
    assert "with_static.py" in written.main["files"]
    assert "collectstatic" not in written.file.text


@pytest.mark.parametrize(
    "storage", ["STATICFILES_STORAGE = %r", "STORAGES = {'staticfiles': {'BACKEND': %r}}"]
)
def test_static_files_with_hashes_are_served_from_where_they_are_collected(
    tmp_path: Path, storage: str
) -> None:
    storage %= "django.contrib.staticfiles.storage.ManifestStaticFilesStorage"
    main = new(tmp_path, django(f"{STATIC_APP}STATIC_ROOT = 'all'\n{storage}")).main
    assert " ".join(main["build"]) == COLLECT
    assert "settings.STATIC_ROOT" in main["files"]["with_static.py"]["text"]


def test_static_files_are_collected_where_the_settings_have_their_variables(tmp_path: Path) -> None:
    settings = "STATIC_ROOT = 'static'\n"
    assert " ".join(new(tmp_path / "a", django(settings)).main["build"]) == COLLECT
    written = new(tmp_path / "b", django(f"{settings}SECRET_KEY = os.environ['KEY']"))
    assert (COLLECT in written.command, "build" in written.main) == (True, False)


def test_a_server_in_the_env_file_is_not_replaced_by_sqlite(tmp_path: Path) -> None:
    files = django(FROM_URL % "default='sqlite:///db'", **{".env": "DATABASE_URL=postgres://db/x"})
    main = new(tmp_path, files).main
    assert ("keep" in main, [*main["env_from_secret"]]) == (False, ["DATABASE_URL"])


def test_a_database_without_an_address_has_to_be_supplied(tmp_path: Path) -> None:
    written = new(tmp_path, {"main.py": f"{FASTAPI}import asyncpg\nos.getenv('DATABASE_URI')"})
    assert written.main["env_from_secret"] == {"DATABASE_URI": "shop.DATABASE_URI"}
    assert "main.py:3 uses PostgreSQL" in written.warnings


def test_the_env_file_gives_its_names_and_never_its_values(tmp_path: Path) -> None:
    code = f"{FLASK}A = os.environ['TOKEN']\nB = os.environ['OTHER']\nC = os.getenv('OPTIONAL')"
    written = new(tmp_path, {"app.py": code, ".env": "TOKEN=hunter2\nDEBUG=hunter3\n"})
    assert "hunter" not in repr(written.file)
    names = {name: f"shop.{name}" for name in ("TOKEN", "DEBUG", "OTHER")}
    assert written.main["env_from_secret"] == names
    assert written.file.steps == [
        "store the variables: `zlayerd secret put --from-env .env --prefix shop`",
        "app.py:4 needs OTHER: `zlayerd secret put shop.OTHER`",
    ]


@pytest.mark.parametrize(
    ("settings", "allows_4xx", "host"),
    [
        ("DEBUG = True\nALLOWED_HOSTS = []", True, None),
        ("DEBUG = os.getenv('DEBUG')\nALLOWED_HOSTS = []", False, None),
        ("if DEBUG:\n    ALLOWED_HOSTS = ['*']\nelse:\n    ALLOWED_HOSTS = ['a.b']", False, None),
        ("ALLOWED_HOSTS = ['127.0.0.1']", True, "127.0.0.1"),
        ("ALLOWED_HOSTS = ['shop.example.com']", False, None),
        ("DEBUG = False\nALLOWED_HOSTS = []", False, None),
    ],
)
def test_a_refused_host_does_not_pass_for_health(
    tmp_path: Path, settings: str, allows_4xx: bool, host: str | None
) -> None:
    written = new(tmp_path, django(settings))
    health = written.main["health"]
    assert ("allow_4xx" in health, health.get("headers", {}).get("Host")) == (allows_4xx, host)
    assert "ALLOWED_HOSTS in conf/settings.py:" in written.warnings


def test_allowed_hosts_from_a_variable_get_the_replicas_address(tmp_path: Path) -> None:
    main = new(tmp_path, django("ALLOWED_HOSTS = os.environ['HOSTS'].split(' ')")).main
    assert main["env"] == {"HOSTS": "localhost ${REPLICA_ADDRESS}"}

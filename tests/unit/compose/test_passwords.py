"""No password reaches the output, and programs still get the texts that Compose gave them."""

import shlex
from typing import Any

import pytest

from tests.unit.compose.projects import SAMPLE, by_name, imported
from zlayer_native.compose.importing import Imported, import_project
from zlayer_native.compose.reading import Project
from zlayer_native.model.services import Service
from zlayer_native.model.services.refusals import refusals
from zlayer_native.model.workload.variables import fill

_KEY = "-----BEGIN PRIVATE KEY-----\nhush\n-----END PRIVATE KEY-----"


def as_run(result: Imported) -> tuple[dict[str, str], list[str], list[str]]:
    """The variables, arguments and probe of `web`, as a worker fills them in."""
    web = by_name(result)["web"]
    assert refusals(Service(**web)) == []
    values = {one.name: (one.value or b"").decode() for one in result.secrets}
    secret = {key: values[name] for key, name in web.get("env_from_secret", {}).items()}
    env = secret | {key: fill(one, secret | {key: ""}) for key, one in web.get("env", {}).items()}
    commands = web.get("args", []), web.get("health", {}).get("exec", [])
    args, probe = ([fill(word, env) for word in words] for words in commands)
    return env, args, probe


def shown(result: Imported) -> str:
    return "\n".join([result.text(), *result.notes, *(s.name + s.origin for s in result.secrets)])


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("POSTGRES_PASSWORD", "hush"),
        ("PGPASS", "hush"),
        ("WEBPASSWORD", "/hushX+Y=="),
        ("SECRET_KEY_BASE", "hush ${HOME} $$"),
        ("apiKey", "hush"),
        ("NEO4J_AUTH", "neo4j/hush"),
        ("spring.datasource.password", "hush"),
        ("DATABASE_URL", "postgres://shop:hush@db/shop"),
        ("BROKER", "redis://:hu@hush/x@cache:6379,redis://:hush2@other"),
        ("DSN", "shop:hush@tcp(db:3306)/shop"),
        ("CONNECTION", "Server=db;User Id=sa;Password=hush;"),
        ("JDBC_URL", "jdbc:mysql://db/shop?user=shop&password=hush&ssl=true"),
        ("JAVA_OPTS", "-Xmx1g -Dtrust.password=hush"),
        ("SETTINGS", '{"user": "ada", "password": "hush it"}'),
        ("HOOK_URL", "https://chat.example.com/hooks/hush1a2b3c4d5e6f7g8h"),
        ("ANYTHING", "hush/1a2b3c4d5e6f7g8h9i+Q=="),
        ("USERS", "ada:$2y$05$hushhushhushhush"),
        ("TLS", _KEY),
    ],
)
def test_a_password_in_a_variable_becomes_a_secret(name: str, value: str):
    result = imported({"web": {"environment": {name: value}}})
    assert "hush" not in shown(result)
    assert as_run(result)[0][name] == value


@pytest.mark.parametrize(
    "line",
    [
        "redis-server --requirepass 'hush hush' --appendonly yes",
        "app '--db-password=hush hush' serve",
        "mysqladmin ping -uroot -phush",
        "redis-cli -h cache -a hush ping",
        "mongosh -u root -p hush",
        "sqlcmd -U sa -P hush",
        "curl -fu ada:hush localhost",
        "curl -H 'Authorization: Bearer hush' localhost",
        "mc alias set store http://store:9000 ada hush",
        "env PGPASSWORD=hush psql",
        '''psql -c "ALTER ROLE shop PASSWORD 'hush'"''',
        "app --token '$hush'",
    ],
)
@pytest.mark.parametrize("is_script", [False, True])
def test_a_password_in_a_command_or_a_health_check_becomes_a_secret(line: str, is_script: bool):
    words = ["sh", "-c", line] if is_script else shlex.split(line)
    result = imported({"web": {"command": words, "healthcheck": {"test": ["CMD", *words]}}})
    assert "hush" not in shown(result)
    assert as_run(result)[1:] == (words, words)


@pytest.mark.parametrize(
    "keys",
    [
        {"environment": {"DB_PASSWORD_FILE": "/run/secrets/db", "TOKEN_TTL": "3600"}},
        {"environment": {"ALLOW_EMPTY_PASSWORD": "yes", "SSL_KEY": "/certs/Site.key"}},
        {"environment": {"SMTP_PASSWORD": "", "URL": "http://a:80/x@y", "SELF": "${SELF}"}},
        {"command": ["--default-authentication-plugin=mysql_native_password", "--auth", "run"]},
        {"command": ["sh", "-c", 'pw=$(cat /a); mysql -p$pw --password="$(cat /run/secrets/db)"']},
        {"command": ["sh", "-c", "x=1; echo ${x} ${A} $A"], "environment": {"A": "b"}},
    ],
)
def test_other_texts_stay_as_they_are(keys: dict[str, Any]):
    result = imported({"web": keys})
    assert result.secrets == []
    assert as_run(result)[:2] == (keys.get("environment", {}), keys.get("command", []))


def test_a_password_is_found_where_it_is_repeated():
    web = {"command": ["login", "ada", "hush"], "environment": {"LOGIN": "ada/hush-42-Xy!"}}
    other = {"environment": {"PASSWORD": "hush", "TOKEN": "hush-42-Xy!"}}
    result = imported({"web": web, "other": other})
    assert "hush" not in shown(result)
    assert [one.name for one in result.secrets] == ["shop-token", "shop-password"]


def test_a_name_that_equals_a_password_does_not_follow_the_secret():
    variables = {"DB_USER": "ada", "DB_NAME": "books", "DB_PASSWORD": "books"}
    web = by_name(imported({"web": {"environment": variables, "command": ["open", "books"]}}))[
        "web"
    ]
    assert web["env"] == {"DB_USER": "ada", "DB_NAME": "books"}
    assert web["args"] == ["open", "books"]


def test_different_passwords_under_one_name_stay_apart():
    result = imported({name: {"environment": {"PASSWORD": f"hush-{name}"}} for name in "ab"})
    found = {one.name: one.value for one in result.secrets}
    assert found == {"shop-a-password": b"hush-a", "shop-b-password": b"hush-b"}


def test_a_file_with_a_password_becomes_a_secret(tmp_path):
    (tmp_path / "app.ini").write_text("[db]\npassword = hush\n")
    mount = {"type": "bind", "source": str(tmp_path / "app.ini"), "target": "/app.ini"}
    web = {"volumes": [mount], "configs": [{"source": "key", "target": "/tls.key"}]}
    result = imported({"web": web}, tmp_path, configs={"key": {"content": _KEY}})
    assert "hush" not in shown(result)
    assert by_name(result)["web"]["files"] == {
        "tls.key": {"secret": "shop-key", "at": "/tls.key"},
        "app.ini": {"secret": "shop-app-ini", "at": "/app.ini"},
    }
    assert [one.value for one in result.secrets] == [_KEY.encode(), b"[db]\npassword = hush\n"]


@pytest.mark.parametrize(("name", "target"), [(".env", "/app/settings"), ("users", "/.htpasswd")])
def test_a_file_that_apply_takes_for_a_credential_becomes_a_secret(tmp_path, name, target):
    (tmp_path / name).write_text("hush")
    mount = {"type": "bind", "source": str(tmp_path / name), "target": target}
    (secret,) = imported({"web": {"volumes": [mount]}}, tmp_path).secrets
    assert secret.value == b"hush"


def test_notes_have_no_values():
    web = {
        "labels": {"traefik.http.middlewares.a.basicauth.users": "ada:hush", "x": "hush"},
        "build": {"args": {"TOKEN": "hush"}},
        "logging": {"driver": "splunk", "options": {"splunk-token": "hush"}},
        "post_start": [{"command": ["login", "hush"]}],
        "volumes": [{"type": "volume", "source": "share", "target": "/share"}],
    }
    result = imported({"web": web}, volumes={"share": {"driver_opts": {"o": "password=hush"}}})
    assert len(result.notes) == 7
    assert "hush" not in shown(result)


@pytest.mark.parametrize(
    ("text", "is_secret"),
    [
        ("proxy_cache_path /cache keys_zone=static01:10m;", False),
        ("key_buffer = 16M", False),
        ("credentials_provider: environment", False),
        ("key_prod = hush42hush", True),
        ("signing_key_prod = hush", True),
    ],
)
def test_a_setting_about_keys_is_no_key(tmp_path, text: str, is_secret: bool):
    (file := tmp_path / "site.conf").write_text(text)
    mount = {"type": "bind", "source": str(file), "target": "/etc/site.conf", "read_only": True}
    assert bool(imported({"web": {"volumes": [mount]}}, tmp_path).secrets) == is_secret


def test_an_unset_password_takes_nothing_beside_it_into_its_secret():
    stand_in = "zlayerstandinaz"
    web = {
        "image": "app",
        "command": [f"--basic_auth=ada:{stand_in}"],
        "environment": {"BASIC_AUTH": f"ada:{stand_in}"},
    }
    model = {"name": "shop", "services": {"web": web}}
    result = import_project(
        Project(model, model, SAMPLE, {"UI_PASSWORD": None}, {stand_in: "UI_PASSWORD"})
    )
    assert [secret.origin for secret in result.secrets] == ["the variable UI_PASSWORD"]
    assert by_name(result)["web"]["args"] == ["--basic_auth=ada:${SECRET_UI_PASSWORD}"]
    assert by_name(result)["web"]["env"] == {"BASIC_AUTH": "ada:${SECRET_UI_PASSWORD}"}


def test_a_database_gets_copies_only_of_the_secrets_that_it_reads():
    of_file = {
        "POSTGRES_PASSWORD": "hush-db",
        "DATABASE_URL": "postgres://shop:hush-db@db/shop",
        "READER_PASSWORD": "hush-reader",
        "PAYMENT_KEY": "hush-payment",
        "MAIL_URL": "smtp://shop:hush-mail@mail.example.com",
    }
    inline = {"MONITOR_TOKEN": "hush-monitor"}
    script = {"test": ["CMD-SHELL", "check $READER_PASSWORD"]}

    def model(variables: dict[str, str]) -> Any:
        db = {"image": "postgres", "environment": variables, "healthcheck": script}
        services = {"db": db, "web": {"image": "app", "environment": variables}}
        return {"name": "shop", "services": services}

    result = import_project(Project(model(of_file | inline), model(inline), SAMPLE))
    db = by_name(result)["db"]
    assert db["env_from_secret"] == {
        "POSTGRES_PASSWORD": "shop-postgres-password-initial",
        "READER_PASSWORD": "shop-reader-password-initial",
        "MONITOR_TOKEN": "shop-monitor-token",
    }
    assert [*db["env"]] == ["DATABASE_URL"]
    assert sum(secret.value == b"hush-payment" for secret in result.secrets) == 1

"""Declarations that are valid, but would lose or leak something."""

import json
from typing import Any

import pytest

from zlayer_native import InvalidRequest, Job, Service
from zlayer_native.model.applications.diff import difference
from zlayer_native.model.applications.stored import stored_refusals
from zlayer_native.model.jobs.spec import job_declaration_of, job_to_spec
from zlayer_native.model.services.refusals import check_refusals, refusals
from zlayer_native.model.services.spec import normalized
from zlayer_native.model.workload.private_parts import masked, without_private_parts


def test_a_masked_declaration_is_not_applied_back() -> None:
    stored = normalized(Service(name="a", exec=["run"], env={"MODE": "live"}))
    assert stored_refusals(stored) == []
    shown = without_private_parts(stored)
    with pytest.raises(InvalidRequest, match="scope operate") as raised:
        check_refusals(Service(**shown))
    assert raised.value.field == "env.MODE"
    assert stored_refusals(shown) == [str(raised.value)]


KEY = "-----BEGIN PRIVATE KEY-----\n" + "A" * 64


def refused(**keys: Any) -> list[str]:
    found = refusals(Service(**{"name": "a", "exec": ["run"], **keys}))
    assert "hunter2" not in str(found)
    return [key for key, _ in found]


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("DB_PASSWORD", "hunter2"),
        ("PGPASSWORD", "hunter2"),
        ("stripe_api_key", "hunter2"),
        ("SECRET_KEY_BASE", "hunter2"),
        ("APP_KEY", "base64:hunter2Xq7Lm3Zr9Tb5Wc8Yd"),
        ("DATABASE_URL", "postgres://shop:hunter2@db/shop"),
        ("CACHE_URL", "redis://:hunter2@cache"),
        ("DSN", "host=db password=hunter2"),
        ("JAVA_OPTS", "-Xmx1g -Ddb.password=hunter2"),
        ("CLUSTER", f"zlat_{'a' * 43}"),
        ("TLS", KEY),
        ("DSN", "shop@azure:hunter2@tcp(db:3306)/shop"),
        ("DB_PASSWORD", "{hunter2!}"),
        ("MAX_PASSWORD", "hunter2"),
        ("REQUIRE_PASS", "hunter2"),
        ("API_KEY_STRIPE", "hunter2"),
    ],
)
def test_a_password_in_env_is_refused_unless_it_is_allowed(name: str, value: str) -> None:
    assert refused(env={name: value}) == [f"env.{name}"]
    assert refused(env={name: value}, allow_plaintext=["OTHER"]) == [f"env.{name}"]
    assert refused(env={name: value}, allow_plaintext=[name]) == []


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("DATABASE_URL", "postgres://shop:${DB}@db/shop"),
        ("DB_PASSWORD", "${DB}"),
        ("DB_PASSWORD", ""),
        ("PASSWORD_FILE", "/run/db"),
        ("TOKEN_TTL", "60"),
        ("MAX_TOKENS", "4096"),
        ("EOS_TOKEN", "</s>"),
        ("SORT_KEY", "column1"),
        ("CACHE_KEY_PREFIX", "shop2"),
        ("GOOGLE_APPLICATION_CREDENTIALS", "${REPLICA_FILES}/a"),
        ("ALLOW_EMPTY_PASSWORD", "yes"),
        ("ADMINS", "ada@example.com"),
        ("PASSWORD_MIN_LENGTH", "8"),
        ("TOKENIZERS_PARALLELISM", "false"),
        ("MAX_TOKEN", "131072"),
        ("STOP_TOKEN", "<|im_end|>"),
        ("SHOW_PASSWORD", "never"),
        ("FIRST_PASS", "fast"),
        ("API_KEY_ENV", "OPENAI_API_KEY"),
        ("TLS_PRIVATE_KEY", "certs/server.pem"),
        ("DB_SECRET", "arn:aws:secretsmanager:us-east-1:123456789012:secret:db"),
        ("CACHE_KEY", "build-3f2a9c1e7b4d8a6f0c5e"),
        ("QUORUM_VOTERS", "1@kafka1:9093,2@kafka2:9093"),
        ("JDBC_URL", "jdbc:oracle:thin:@db:1521/shop"),
        ("SBATCH_JOB_COMMENT", "token=abc"),
    ],
)
def test_other_variables_are_accepted(name: str, value: str) -> None:
    secrets = {"env_from_secret": {"DB": "db"}, "files": {"a": {"secret": "a"}}}
    assert refused(env={name: value}, **secrets) == []


@pytest.mark.parametrize(
    ("word", "is_refused"),
    [("${DB}", True), ("--url=${URL}", True), ("$${DB}", False), ("$DB", False), ("${M}", False)],
)
def test_a_secret_on_the_command_line_is_refused(word: str, is_refused: bool) -> None:
    keys = {"env": {"URL": "db://a:${DB}@db", "M": "live"}, "env_from_secret": {"DB": "db"}}
    assert refused(exec=["sh", "-c", word], **keys) == ["exec"] * is_refused
    assert refused(health={"exec": ["probe", word]}, **keys) == ["health.exec"] * is_refused
    assert refused(exec=["run", word], allow_plaintext=["DB", "URL"], **keys) == []


@pytest.mark.parametrize(
    ("words", "is_refused"),
    [
        (["psql", "postgres://shop:hunter2@db"], True),
        (["redis-server", "--requirepass", "hunter2"], True),
        (["train", "--api-key=hunter2"], True),
        (["sh", "-c", "curl -u ada:hunter2 example.com"], True),
        (["sh", "-c", 'redis-server --requirepass "$DB"'], False),
        (["docker", "login", "-u", "ada", "-p", "hunter2"], True),
        (["redis-cli", "-a", "$hunter2"], True),
        (["sh", "-c", "psql -c \"create role a password 'hunter2'\""], True),
        (["sh", "-c", 'read -r word < a; redis-cli -a "$word" ping'], False),
        (["sh", "-c", 'printf "requirepass %s\\n" "$DB" | redis-server -'], False),
        (["python3", "-c", 'connect(f"postgres://shop:{password}@db")'], False),
        (["openssl", "enc", "-pass", "env:DB"], False),
        (["serve", "--private-key", "key.pem", "--password-file", "a"], False),
        (["etcd", "--initial-cluster-token", "etcd-cluster-1"], False),
        (["jupyter", "lab", "--IdentityProvider.token=''"], False),
        (["node", "login.js", "-p", "3000"], False),
        (["python3", "-c", "token = words.first"], False),
        (["ffmpeg", "-pass", "2", "--token-file", "a", "--key", "column1"], False),
    ],
)
def test_a_password_in_a_command_is_refused(words: list[str], is_refused: bool) -> None:
    assert refused(exec=words) == ["exec"] * is_refused
    assert refused(exec=words, allow_plaintext="exec") == []


def test_an_inline_credential_is_refused() -> None:
    files = {"a": {"text": KEY}, ".netrc": {"text": "x"}, "b.key": {"secret": "b"}}
    assert refused(files=files) == ["files.a", "files..netrc"]


def test_a_stored_declaration_keeps_its_opt_out() -> None:
    keys: Any = {"name": "a", "exec": ["run"], "env": {"A_TOKEN": "x1", "B_TOKEN": "x2"}}
    keys["allow_plaintext"] = ["A_TOKEN", "OTHER"]
    for stored in (normalized(Service(**keys)), job_declaration_of("a", job_to_spec(Job(**keys)))):
        assert stored["env"] == keys["env"]
        assert [line.partition(":")[0] for line in stored_refusals(stored)] == ["env.B_TOKEN"]


@pytest.mark.parametrize(
    "keys",
    [
        {"env": {"ANYTHING": "hunter2"}},
        {"exec": ["run", "--password", "hunter2", "--fast"]},
        {"requirements": ["a @ https://ci:hunter2@example.com/a.whl"]},
        {"files": {"app.ini": {"text": "password = hunter2\n"}}},
        {"artifact": {"url": "https://example.com/a.tgz?sig=hunter2", "sha256": "0" * 64}},
        {"ports": {"http": 80}, "health": {"http": "/", "headers": {"X-Key": "hunter2"}}},
    ],
)
def test_masking_hides_a_password_but_not_its_change(keys: dict[str, Any]) -> None:
    old = normalized(Service(**{"name": "a", "exec": ["run"], **keys}))
    assert "hunter2" not in json.dumps(masked(old))
    assert "placeholder" in stored_refusals(masked(old))[0]
    new = json.loads(json.dumps(old).replace("hunter2", "hunter3"))
    assert difference(old, old, ("old", "new")) == []
    assert "(changed)" in (diff := "\n".join(difference(old, new, ("old", "new"))))
    assert "hunter" not in diff + "".join(difference({}, new, ("old", "new")))

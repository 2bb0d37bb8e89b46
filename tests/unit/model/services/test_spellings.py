"""Alternative spellings in service files: which are accepted, corrected or warned about."""

from collections.abc import Callable
from pathlib import Path

import pytest

from zlayer_native.errors import ConfigError
from zlayer_native.model.services import Service, read_services
from zlayer_native.model.services.advice import advise

Read = Callable[[str], Service]


@pytest.fixture
def read(tmp_path: Path) -> Read:
    def read(text: str) -> Service:
        program = "" if text.startswith("exec") else "exec: [web]\n"
        (tmp_path / "web.yaml").write_text(f"name: web\n{program}{text}\n")
        return read_services(str(tmp_path / "web.yaml"))[0]

    return read


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("resources: {memory: 1.5GiB}", "resources: {memory: 1536MiB}"),
        ("resources: {memory: 0.1Ki}", "resources: {memory: 103}"),
        ("resources: {memory: 512Mi}", "resources: {memory: 536870912}"),
        ("resources: {memory: 1200mi}", "resources: {memory: 1200MiB}"),
        ("resources: {memory: 2G}", "resources: {memory: 2000000000}"),
        ("resources: {cpu: 500m}", "resources: {cpu: 0.5}"),
        ("logs: {max_bytes: 500 kB}", "logs: {max_bytes: 500000}"),
        ("stop: {signal: quit, timeout: 1.5s}", "stop: {signal: SIGQUIT, timeout: 1500ms}"),
        ("restart: always", "restart: {on: always}"),
        ("restart: on-failure", "restart: {on: failure}"),
        ("restart: no", "restart: {on: never}"),
        ("restart: {on: OnFailure, delay: 2}", "restart: {on: failure, delay: 2s}"),
        ("singleton: TRUE\nattached: False", "singleton: true"),
        ("os: Linux\narch: amd64", "os: linux\narch: x86_64"),
        ("arch: ARM64", "arch: aarch64"),
        ("env: {A: &v 1.10, B: *v}", "env: {A: '1.10', B: '1.10'}"),
        ("x-a: &a {A: 1, B: 1}\nenv: {B: 2, <<: *a}", "env: {A: 1, B: 2}"),
        ("x-a: [&a {A: 1}, &b {A: 2, B: 2}]\nenv: {<<: [*a, *b]}", "env: {A: 1, B: 2}"),
        ("x-a: [&a {user: me}, &b {<<: *a, replicas: 2}]\n<<: *b", "user: me\nreplicas: 2"),
    ],
)
def test_another_spelling_means_the_same(read: Read, typed: str, meant: str) -> None:
    assert read(typed) == read(meant)


def test_only_a_plain_merge_key_merges(read: Read) -> None:
    assert read("env: {'<<': x, A: TRUE}").env == {"<<": "x", "A": "TRUE"}


@pytest.mark.parametrize(
    ("typed", "told"),
    [
        ("resources: {memory: 512m}", "an ambiguous size: '512m' (expected 512MiB, or 512MB for"),
        ("resources: {memory: 2gb}", "(expected 2GiB, or 2GB for"),
        ("resources: {memory: 1.5}", "not a size: '1.5'"),
        ("resources: {limits: {cpu: 1}}", "did you mean cpu and memory directly below resources"),
        ("exec: web --name 'a b'", '(expected a list: ["web", "--name", "a b"])'),
        ("exec: web > log", '(expected a list: ["sh", "-c", "web > log"])'),
        ("build: .", "build: no image is built here (expected a command to run in the artifact"),
        ("build: {context: web}", "build: no image is built here"),
        ("build: ./build.sh", '(expected a list: ["./build.sh"])'),
        ("exec: [web]\nuser: 1000:1000", "user: a group can be set only in an image"),
        ("image: redis\nuser: 'app:'", "user: 'app:' is not a name"),
        ("env: [A=b]", "env: got a list (expected a block of keys, such as {NAME: value"),
        ("ports: ['80:80']", "such as {http: 8080"),
        ("command: [web]", "command: unknown key, did you mean exec?"),
        ("image: redis\ncommand: [web]", "command: unknown key, did you mean args?"),
        ("environment: {}", "did you mean env?"),
        ("depends_on: [db]", "did you mean needs?"),
        ("container_name: web", "did you mean name?"),
        ("image: redis\nargs: serve --all", '(expected a list: ["serve", "--all"])'),
        ("needs: {db: {condition: service_healthy}}", "needs: got a map (expected a list)"),
        ("volumes: {d: /data}", "got '/data' for 'd' (expected volumes by name"),
        ("ports: {http: '8080:80'}", "ports are not mapped"),
        ("secrets: [db]", "did you mean env_from_secret or files?"),
        ("services: {db: {}}", "did you mean a document for each service"),
        ("health: {exec: [a], interval: 5s}", "health.interval: unknown key, did you mean every?"),
        ("replicas: '3'", "(expected an integer in 0..100000, without quotes)"),
        ("singleton: 'true'", "(expected true or false, without quotes)"),
        ("restart: sometimes", "(expected one of always, failure, never)"),
        ("exec: [web, ${PORT_HTTP}]", "(expected quotes around a word with ${…}"),
        ("env: {PORT: ${PORT_HTTP}}", "(expected quotes around a word with ${…}"),
        ("replicas:\u00a02", "non-breaking"),
        ("replicas:\u00a02\nuser: me", "non-breaking"),
        ("replicas: 2\u00a0", "non-breaking"),
        ("stop:\n\u00a0\u00a0timeout: 1s", "non-breaking"),
        (
            "env:\n  <<: {A: 1}\n  <<: {B: 1}",
            ":5: found a second merge key (expected one: <<: [*a, *b])",
        ),
        ("x-a: &a {cpu: many}\nresources: *a", ":4: resources.cpu: not a number"),
    ],
)
def test_an_ambiguous_value_is_rejected_with_the_correct_spelling(
    read: Read, typed: str, told: str
) -> None:
    with pytest.raises(ConfigError) as raised:
        read(typed)
    assert told in str(raised.value)


def test_a_command_with_a_password_is_not_spelled_out(read: Read) -> None:
    with pytest.raises(ConfigError) as raised:
        read("exec: migrate --all-tables --database postgres://app:hunter2@db")
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    ("typed", "told"),
    [
        ("resources: {memory: 512}", "did you mean 512MiB?"),
        ("restart: never", "a replica that ends is replaced by a new one"),
        ("restart: {on: failure}", "a replica that ends with code 0 is replaced"),
        ("exec: [sleep 9]", 'did you mean ["sleep", "9"]?'),
        ("health: {exec: [CMD, curl]}", "health.exec runs a program named CMD"),
        ("exec: [sleep,\u00a09]", "exec has a non-breaking space"),
        ("env: {A: b\u00a0}", "env.A has a non-breaking space"),
    ],
)
def test_a_valid_but_surprising_value_gets_a_warning(read: Read, typed: str, told: str) -> None:
    (warning,) = advise(read(typed))
    assert told in warning


def test_an_ordinary_service_gets_no_warning(read: Read) -> None:
    assert advise(read("exec: [sh, -c, 'a b']\nresources: {memory: 1MiB}\nrestart: always")) == []
    assert advise(read("exec: [sh, -c, 'a ${PORT_B:-1}']")) == []

"""The keys `files` and `env_from_secret`, and the warnings about secrets in the clear."""

from pathlib import Path

import pytest

from zlayer_native.errors import ConfigError
from zlayer_native.model.documents.local_files import resolve
from zlayer_native.model.services import Service, normalized, read_services, to_spec


def read(folder: Path, keys: str) -> Service:
    (folder / "s.yaml").write_text(f"name: a\nexec: [run]\n{keys}\n")
    return read_services(str(folder / "s.yaml"))[0]


def test_shown_files_can_be_applied_again(tmp_path: Path) -> None:
    (tmp_path / "text").write_text("größe = 7\r\n", newline="")
    (tmp_path / "bytes").write_bytes(b"\xff\0")
    service = read(tmp_path, "files: {a: {from: text}, b: {from: bytes}, c: {secret: key}}")
    shown = normalized(service)
    assert shown["files"] == {
        "a": {"text": "größe = 7\r\n"},
        "b": {"base64": "/wA="},
        "c": {"secret": "key"},
    }
    assert to_spec(Service(**shown)) == to_spec(service)
    in_python = Service(name="a", exec=["run"], files={"b": {"from": tmp_path / "bytes"}})
    assert resolve(in_python).service.files == {"b": {"base64": "/wA="}}
    with pytest.raises(ConfigError, match=r"files\.b: a server can't read a path"):
        to_spec(in_python)


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ("files: {a: {from: none}}", "No such file"),
        ("files: {a: {from: .}}", "Is a directory"),
        ("files: {a: {from: /dev/zero}}", "at most 48 KiB"),
        ("files: {../a: {text: x}}", "without a folder"),
        ("files: {..: {text: x}}", "without a folder"),
        ("files: {a: ./a}", "{from: PATH}"),
        ("files: {a: {text: x, secret: y}}", "one source"),
        ("files: {a: {base64: '!'}}", "not valid base64"),
        ("env_from_secret: {A: hunter2!}", "not the name of a secret"),
        ("env_from_secret: {A: a}\nenv: {A: b}", "also set in env"),
    ],
)
def test_a_mistake_is_reported_with_its_line(tmp_path: Path, keys: str, said: str) -> None:
    with pytest.raises(ConfigError) as raised:
        read(tmp_path, keys)
    (problem,) = raised.value.problems
    assert "s.yaml:3" in problem
    assert said in problem
    assert "hunter2" not in problem


def test_a_local_credential_is_not_read_into_the_declaration(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("A=hunter2")
    with pytest.raises(ConfigError, match=r"s\.yaml:3: files\.settings: .*\{secret: NAME\}"):
        read(tmp_path, "files: {settings: {from: .env}}")
    service = read(tmp_path, "files: {settings: {from: .env}}\nallow_plaintext: settings")
    assert service.files == {"settings": {"text": "A=hunter2"}}

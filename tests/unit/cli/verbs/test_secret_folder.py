"""`secret put --from-folder` and `--from-env` read files as people save them."""

import os
from pathlib import Path

import pytest

from zlayer_native.cli.verbs.access.secret_folder import read_folder, read_variables
from zlayer_native.client.admin.secrets import check_amount
from zlayer_native.errors import ConfigError, InvalidRequest


def test_links_are_followed_and_what_tools_leave_behind_is_named(tmp_path: Path) -> None:
    (tmp_path / "..data").mkdir()
    (tmp_path / "..data/tls.key").write_bytes(b"\0key\r\n")
    (tmp_path / "tls.key").symlink_to("..data/tls.key")
    (tmp_path / "password").write_bytes(b"\xef\xbb\xbfword")
    for name in (".DS_Store", "password~", "#password#", "Thumbs.db"):
        (tmp_path / name).touch()
    values, (mark, left_out) = read_folder(tmp_path)
    assert values == {"password": b"\xef\xbb\xbfword", "tls.key": b"\0key\r\n"}
    assert "password begins with a byte order mark" in mark
    assert left_out.endswith(": #password#, ..data, .DS_Store, Thumbs.db, password~")


@pytest.mark.parametrize(
    ("name", "content", "why"),
    [
        ("key", b"", "key is empty"),
        ("key (1)", b"x", "rename it"),
        ("key", b"x" * 65_537, "larger than the limit"),
        ("key", "link", "No such file"),
        ("key", "pipe", "not a regular file"),
        (".env", b"A=b", "has no secrets.*\\.env"),
    ],
    ids=["empty", "name", "large", "link", "pipe", "none"],
)
def test_a_file_that_is_invalid_as_a_secret_is_rejected(
    tmp_path: Path, name: str, content: bytes | str, why: str
) -> None:
    if isinstance(content, bytes):
        (tmp_path / name).write_bytes(content)
    elif content == "link":
        (tmp_path / name).symlink_to("nowhere")
    else:
        os.mkfifo(tmp_path / name)
    with pytest.raises(ConfigError, match=why):
        read_folder(tmp_path)


def test_the_number_and_size_of_secrets_are_limited(tmp_path: Path) -> None:
    for number in range(65):
        (tmp_path / f"key-{number}").write_text("x")
    with pytest.raises(ConfigError, match="more than the 64 secrets"):
        read_folder(tmp_path)
    with pytest.raises(InvalidRequest, match="262,144 bytes"):
        check_amount({str(number): bytes(60_000) for number in range(5)})


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_each_variable_of_an_env_file_is_a_secret(tmp_path: Path, encoding: str) -> None:
    text = "# keys\r\nexport KEY='a $b #c'\r\nEMPTY=\r\nPEM=\"one\ntwo\"\r\n"
    (tmp_path / ".env").write_bytes(text.encode(encoding))
    values, (note,) = read_variables(tmp_path / ".env", "shop")
    assert values == {"shop.KEY": b"a $b #c", "shop.PEM": b"one\ntwo"}
    assert note.endswith(": EMPTY")


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("A=1\nB='hunter2\n", r"\.env:2 is not NAME=VALUE"),
        ("A=hunter2\n_A=hunter2\n", "two variables would be the secret A"),
        ("A/B=hunter2\n", "A/B is not a valid name"),
        ("A=1\nURL=db://${USER}:hunter2@db\n", r"\.env:2: URL has a reference"),
        ('URL="db://$USER:hunter2@db"\n', "URL has a reference"),
        ("a=1\nB=hunter2$a\n", "B has a reference"),
        ("A=${B-hunter2}\n", "A has a reference"),
        ("# nothing\n", "has no secrets"),
    ],
)
def test_a_bad_env_file_is_refused_without_its_values(tmp_path: Path, text: str, why: str) -> None:
    (tmp_path / ".env").write_text(text)
    with pytest.raises(ConfigError, match=why) as raised:
        read_variables(tmp_path / ".env", "")
    assert "hunter2" not in str(raised.value)


def test_references_to_earlier_lines_and_quoted_dollars_are_stored(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("A='${USER}'\nB=${A}/${C:-d}\nKEY=x$y1\n")
    values, (note,) = read_variables(tmp_path / ".env", "")
    assert values == {"A": b"${USER}", "B": b"${USER}/d", "KEY": b"x$y1"}
    assert "KEY has a $NAME without braces" in note

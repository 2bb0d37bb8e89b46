import io
import sys
from pathlib import Path

import pytest

from zlayer_native.errors import IdentityError
from zlayer_native.system.files.token_file import read_token_file


@pytest.mark.parametrize("end", [b"", b"\n", b"\r\n", b" \n\n"])
@pytest.mark.parametrize("start", [b"", b"\xef\xbb\xbf", b"\n  "])
def test_a_line_is_read_without_what_editors_put_around_it(
    tmp_path: Path, start: bytes, end: bytes
) -> None:
    path = tmp_path / "token"
    path.write_bytes(start + b"zlt1abc" + end)
    assert read_token_file(path) == "zlt1abc"
    path.write_bytes(start + b"a" * 4096 + end)
    assert read_token_file(path) == "a" * 4096


def test_standard_input_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"zlt1abc\n")))
    assert read_token_file(Path("-")) == "zlt1abc"


@pytest.mark.parametrize(
    ("content", "why"),
    [
        (b"", "is empty"),
        (b"\n", "is empty"),
        (b"a\nb\n", "must contain only the token"),
        (b"\xff", "must contain only the token"),
        (b"a" * 5000, "is longer"),
    ],
)
def test_invalid_content_is_rejected_without_being_echoed(
    tmp_path: Path, content: bytes, why: str
) -> None:
    path = tmp_path / "token"
    path.write_bytes(content)
    with pytest.raises(IdentityError, match=f"token {why}") as refused:
        read_token_file(path)
    assert "aaaa" not in str(refused.value)


def test_a_file_that_can_not_be_read_is_named(tmp_path: Path) -> None:
    with pytest.raises(IdentityError, match="token: No such file"):
        read_token_file(tmp_path / "token")
    with pytest.raises(IdentityError, match="Is a directory"):
        read_token_file(tmp_path)


def test_utf_16_is_named(tmp_path: Path) -> None:
    """As `>` of older PowerShells writes it."""
    path = tmp_path / "token"
    path.write_text("zlt1abc\r\n", "utf-16")
    with pytest.raises(IdentityError, match="is UTF-16: save it as UTF-8"):
        read_token_file(path)


def test_a_systemd_that_passes_no_credentials_is_named(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.delenv("CREDENTIALS_DIRECTORY", raising=False)
    monkeypatch.delenv("INVOCATION_ID", raising=False)
    with pytest.raises(IdentityError, match=r"^/token: No such file or directory$"):
        read_token_file(Path("/token"))
    monkeypatch.setenv("INVOCATION_ID", "0" * 32)
    with pytest.raises(IdentityError, match=r"^/token: .*needs systemd 247"):
        read_token_file(Path("/token"))


def test_an_empty_credential_points_to_the_unit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    (tmp_path / "token").write_text("\n")  # What a printed unit passes when the file is gone.
    with pytest.raises(IdentityError, match="the file that LoadCredential= names"):
        read_token_file(tmp_path / "token")

"""The CA's keys on disk are sealed where there is a passphrase, and open with it alone."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.requirements import require
from zlayer_native.errors import IdentityError
from zlayer_native.identity import passphrase as passphrase_module
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.authority_files import read_cluster_id
from zlayer_native.identity.passphrase import CREDENTIAL, Passphrase, read_passphrase
from zlayer_native.node.config import CaConfig

ONE, TWO = (Passphrase(letter * 32, name) for letter, name in ((b"1", "one"), (b"2", "two")))
KEYS = ("ca.key", "token.key")


def sealed(folder: Path) -> list[bool]:
    return ["ENCRYPTED" in (folder / name).read_text() for name in KEYS]


def test_a_sealed_authority_opens_only_with_its_passphrase(tmp_path: Path) -> None:
    made = Authority.create(tmp_path / "c", passphrase=ONE)
    assert sealed(tmp_path / "c") == [True, True]
    assert Authority.open(tmp_path / "c", passphrase=ONE).ca_pem == made.ca_pem
    with pytest.raises(IdentityError, match=r"ca\.key: the passphrase of two does not open it"):
        Authority.open(tmp_path / "c", passphrase=TWO)
    with pytest.raises(IdentityError, match=r"ca\.key is encrypted.*ca\.passphrase_file"):
        Authority.open(tmp_path / "c")
    assert read_cluster_id(tmp_path / "c") == made.cluster_id


def test_keys_in_the_clear_are_sealed_once_there_is_a_passphrase(tmp_path: Path) -> None:
    made = Authority.create(tmp_path / "c")
    assert not made.seal(tmp_path / "c")
    opened = Authority.open(tmp_path / "c", passphrase=ONE)
    assert sealed(tmp_path / "c") == [False, False]
    assert opened.seal(tmp_path / "c")
    assert sealed(tmp_path / "c") == [True, True]
    assert not opened.seal(tmp_path / "c")
    assert Authority.open(tmp_path / "c", passphrase=ONE).export() == made.export()


def test_another_server_seals_them_with_its_own(tmp_path: Path) -> None:
    made = Authority.create(tmp_path / "a", passphrase=ONE)
    assert "ENCRYPTED" not in json.loads(made.export())["ca.key"]
    Authority.install(tmp_path / "b", made.export(), passphrase=TWO)
    assert sealed(tmp_path / "b") == [True, True]
    assert Authority.open(tmp_path / "b", passphrase=TWO).export() == made.export()


def test_the_next_ca_is_sealed_as_the_one_before(tmp_path: Path) -> None:
    authority = Authority.create(tmp_path / "c", passphrase=ONE)
    ca = authority.make_next_ca()
    assert authority.sign_with_next(tmp_path / "c", ca)
    assert sealed(tmp_path / "c") == [True, True]
    opened = Authority.open(tmp_path / "c", passphrase=ONE)
    assert opened.fingerprints() == authority.fingerprints()


def test_openssl_reads_them_and_takes_the_passphrase_away(tmp_path: Path) -> None:
    require(openssl="openssl")
    made = Authority.create(tmp_path / "c", passphrase=ONE)
    (tmp_path / "passphrase").write_bytes(ONE.value + b"\n")
    for name in KEYS:
        path = tmp_path / "c" / name
        command = ["openssl", "pkey", "-in", path, "-passin", "file:passphrase", "-out", "clear"]
        subprocess.run(command, cwd=tmp_path, check=True)
        (tmp_path / "clear").replace(path)
    assert Authority.open(tmp_path / "c").export() == made.export()


def test_where_the_passphrase_comes_from(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / CREDENTIAL
    file.write_text("x" * 32 + "\r\n")
    file.chmod(0o440)  # As systemd gives credentials to a service.
    assert read_passphrase(CaConfig()) is None
    found = read_passphrase(CaConfig(passphrase_file=file))
    assert found == Passphrase(b"x" * 32, str(file))
    assert "xxx" not in repr(found)
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    assert read_passphrase(CaConfig()) == found
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path / "none"))
    assert read_passphrase(CaConfig()) is None
    command = f"{sys.executable} -c 'print(\"y\" * 32)'"
    assert read_passphrase(CaConfig(passphrase_command=command)) == Passphrase(
        b"y" * 32, "ca.passphrase_command"
    )


@pytest.mark.parametrize(
    ("content", "mode", "says"),
    [
        (b"short\n", 0o600, "one line of 20 to"),
        (b"x" * 2000, 0o600, "one line of 20 to"),
        (b"x" * 20 + b"\n" + b"y" * 20, 0o600, "one line of 20 to"),
        (b"x" * 32, 0o644, "chmod 600"),
        (None, 0, "No such file"),
    ],
)
def test_an_unusable_passphrase_file_is_rejected(
    tmp_path: Path, content: bytes | None, mode: int, says: str
) -> None:
    file = tmp_path / "passphrase"
    if content is not None:
        file.write_bytes(content)
        file.chmod(mode)
    with pytest.raises(IdentityError, match=says) as refused:
        read_passphrase(CaConfig(passphrase_file=file))
    assert str(file) in str(refused.value)
    assert "xxx" not in str(refused.value)


@pytest.mark.parametrize(
    ("command", "says"),
    [
        ("/no/such/program --key a", "/no/such/program: No such file"),
        (f"{sys.executable} -c 'exit(3)'", "exited with code 3"),
        (f"{sys.executable} -c 'import time; time.sleep(60)'", "did not finish within"),
        (f"{sys.executable} -c 'print(1)'", "one line of 20 to"),
    ],
)
def test_a_command_that_gives_no_passphrase_is_rejected(
    monkeypatch: pytest.MonkeyPatch, command: str, says: str
) -> None:
    if "sleep" in command:
        monkeypatch.setattr(passphrase_module, "_COMMAND_SECS", 0.2)
    with pytest.raises(IdentityError, match=says):
        read_passphrase(CaConfig(passphrase_command=command))


def test_a_command_that_never_stops_printing_is_ended():
    with pytest.raises(IdentityError, match="passphrase_command yes: printed more than 4096 bytes"):
        read_passphrase(CaConfig(passphrase_command="yes"))

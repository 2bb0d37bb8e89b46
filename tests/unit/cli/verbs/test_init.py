"""`zlayerd init`: the keys of a cluster go to other machines as one file."""

from pathlib import Path

import pytest

from tests.unit.cli.running import Zlayerd
from zlayer_native.identity.authority_files import read_authority_files


def test_one_file_carries_the_keys(alone: Zlayerd, tmp_path: Path) -> None:
    first, second, keys = tmp_path / "first", tmp_path / "second", tmp_path / "cluster.keys"
    alone("init", "--data-dir", str(first))
    alone("init", "--data-dir", str(first), "--save-keys", str(keys))
    assert keys.stat().st_mode & 0o777 == 0o600
    for _ in range(2):
        alone("init", "--data-dir", str(second), "--keys", str(keys))
    assert read_authority_files(second / "cluster") == read_authority_files(first / "cluster")

    other = str(tmp_path / "other")
    assert (
        "does not exist yet"
        in alone("init", "--data-dir", other, "--save-keys", str(keys), code=1).err
    )
    alone("init", "--data-dir", other)
    assert (
        "belongs to cluster" in alone("init", "--data-dir", other, "--keys", str(keys), code=1).err
    )


@pytest.mark.parametrize(
    ("content", "says"),
    [(b"", "not a keys file"), (b'{"ca.key": "x"}', "not a keys file"), (b" " * 70_000, "limit")],
    ids=["empty", "partial", "large"],
)
def test_another_file_is_refused(alone: Zlayerd, tmp_path: Path, content: bytes, says: str) -> None:
    data, keys = tmp_path / "data", tmp_path / "cluster.keys"
    keys.write_bytes(content)
    assert says in alone("init", "--data-dir", str(data), "--keys", str(keys), code=1).err
    assert not (data / "cluster").exists()


def test_sealed_keys_stay_sealed(
    alone: Zlayerd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    passphrase, keys = tmp_path / "passphrase", tmp_path / "cluster.keys"
    passphrase.touch(mode=0o600)
    passphrase.write_text("a passphrase that is long enough\n")
    install = ("init", "--data-dir", str(tmp_path / "second"), "--keys", str(keys))
    with monkeypatch.context() as sealed:
        sealed.setenv("ZLAYER_CA__PASSPHRASE_FILE", str(passphrase))
        alone("init", "--data-dir", str(tmp_path / "first"), "--save-keys", str(keys))
        alone(*install)
    assert "BEGIN PRIVATE KEY" not in keys.read_text()
    assert "no passphrase" in alone(*install, code=1).err

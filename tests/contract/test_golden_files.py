"""This version reads what released versions have written on servers and workers."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.contract import golden_files as golden
from zlayer_native.api.security.auth import ApiTokens, Scope
from zlayer_native.errors import ConfigError, IdentityError, TokenInvalid
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.store import IdentityStore
from zlayer_native.identity.token import decode
from zlayer_native.node.config import load_config
from zlayer_native.system.files import private_files as files


@pytest.mark.parametrize("kept", golden.sets(), ids=lambda path: path.name)
def test_files_of_a_released_version_are_read(kept: Path, tmp_path: Path) -> None:
    folder = golden.copy_private(kept, tmp_path / "files")
    authority = Authority.open(folder / "cluster")
    assert authority.cluster_id == golden.CLUSTER
    identity = IdentityStore(folder / "identity").load(golden.CLUSTER)
    assert identity is not None
    assert identity.node_id == golden.NODE
    assert identity.ca_pem == authority.ca_pem
    line = (folder / "join.token").read_text(encoding="utf-8").strip()
    claims = authority.token_signer.verify(line, golden.CREATED_S)
    assert claims == replace(golden.CLAIMS, jti=claims.jti)
    assert decode(line).cas == authority.certificates
    tokens = ApiTokens.from_json((folder / "api-tokens.json").read_bytes())
    found = tokens.authenticate(golden.SECRET, golden.CREATED_S)
    assert found is not None
    assert (found.name, found.scope) == ("ops", Scope.OPERATE)


def test_a_token_without_a_secret_is_refused(tmp_path: Path) -> None:
    """Anyone with `token.key` could make the first release's tokens, which expired within a day."""
    folder = golden.copy_private(golden.FOLDER / "0.1", tmp_path / "files")
    line = (folder / "join-2d6d296.token").read_text(encoding="utf-8").strip()
    with pytest.raises(TokenInvalid):
        Authority.open(folder / "cluster").token_signer.verify(line, golden.CREATED_S)


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_folders_of_a_later_format_are_refused_by_name_and_left_alone(tmp_path: Path) -> None:
    folder = golden.copy_private(golden.sets()[-1], tmp_path / "files")
    store = IdentityStore(folder / "identity")
    # A replacement that this version would complete.
    files.write_private(store.folder / "next-cert.pem", (store.folder / "cert.pem").read_bytes())
    for name in ("cluster", "identity"):
        files.write_private(folder / name / "format", b"2\n")
    before = contents(folder)
    reads = (store.load, store.check, store.peek, store.is_empty)
    for read in (*reads, lambda: Authority.open(folder / "cluster")):
        with pytest.raises(IdentityError, match=r"has format '2'.* reads format 1"):
            read()
    assert contents(folder) == before
    files.write_private(store.folder / "format", b"1\n")
    assert store.load() is not None


@pytest.mark.parametrize(
    ("name", "text"),
    [("c.yaml", "config_version: {}\nlater: 1\n"), ("c.toml", "config_version = {}\nlater = 1\n")],
)
def test_a_configuration_of_a_later_version_is_refused_for_that_alone(
    tmp_path: Path, name: str, text: str
) -> None:
    path = tmp_path / name
    path.write_text(text.format(2))
    with pytest.raises(ConfigError, match=":1: config_version: version 2 needs a newer") as refused:
        load_config(path, env={})
    assert "later:" not in str(refused.value)
    path.write_text(text.format(1))
    with pytest.raises(ConfigError, match="later: unknown key"):
        load_config(path, env={})

"""This version reads what released versions have written on servers and workers."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests.contract import golden_files as golden
from zlayer_native.api.auth import ApiTokens, Scope
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.store import IdentityStore
from zlayer_native.identity.token import decode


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

"""What `token.key` is good for after a rotation of the CA: docs/guides/certificates.md."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path

import pytest

from tests.unit.enroll.cluster import RunningCluster
from zlayer_native.enroll.token_validator import TokenValidator
from zlayer_native.errors import TokenInvalid
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.token import decode


def rotated(cluster: RunningCluster, folder: Path) -> TokenValidator:
    """Replace the CA and end the old one; return the check of a server that starts then."""
    assert cluster.authority.sign_with_next(folder, cluster.authority.make_next_ca())
    assert cluster.authority.trust(folder, [])
    return TokenValidator(Authority.open(folder), cluster.state, now=time.time)


async def test_it_makes_the_id_of_a_later_token_as_good_as_the_token_and_no_better(
    cluster: RunningCluster, tmp_path: Path
) -> None:
    stolen = Authority.open(tmp_path / "cluster").token_signer
    tokens = rotated(cluster, tmp_path / "cluster")
    server = decode(await cluster.token(role="server")).claims.jti
    worker = decode(await cluster.token()).claims.jti

    def forged(jti: str) -> str:
        return stolen.issue(replace(cluster.claims(role="server", uses=5), jti=jti))

    _, record = await tokens.validate(forged(server), "server")
    assert record["uses_max"] == 1
    await cluster.state.propose({"type": "revoke_token", "jti": server})
    for jti, why in (
        (server, "was revoked"),
        (worker, "is for a worker"),
        ("ab" * 16, "not known"),
    ):
        with pytest.raises(TokenInvalid, match=why):
            await tokens.validate(forged(jti), "server")


async def test_a_rotation_revokes_no_token(cluster: RunningCluster, tmp_path: Path) -> None:
    line = await cluster.token()
    await rotated(cluster, tmp_path / "cluster").validate(line, "worker")

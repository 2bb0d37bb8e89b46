"""Tokens during a rotation of the CA, and the keys of a stolen server: ADR 0023."""

import base64
import time
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from tests.unit.node.admission.cluster import RunningCluster
from zlayer_native.errors import TokenInvalid
from zlayer_native.identity import token as token_module
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.token import decode
from zlayer_native.node.admission.token_validator import TokenValidator
from zlayer_native.node.cluster.ca_rotation import apply_stage


class Rotation:
    """A rotation of a cluster's CA, which a test takes through its stages."""

    def __init__(self, cluster: RunningCluster, folder: Path) -> None:
        self._cluster, self._folder = cluster, folder
        self._ca = cluster.authority.make_next_ca()

    def take(self, *stages: str) -> None:
        for stage in stages:
            only = {"ended": self._ca.next, "cancelled": self._ca.previous}.get(stage, "")
            under_way = None if only else {"stage": stage, **asdict(self._ca)}
            view: Any = {"certificate": only, "rotation": under_way}
            assert apply_stage(self._cluster.authority, self._folder, view)

    def servers(self) -> list[TokenValidator]:
        """Return the checks of the running server, of one that starts now and of one that joins."""
        own = self._cluster.authority
        return [
            TokenValidator(each, self._cluster.state, now=time.time)
            for each in (own, Authority.open(self._folder), Authority.parse(own.export()))
        ]


@pytest.fixture
def rotation(cluster: RunningCluster, tmp_path: Path) -> Rotation:
    return Rotation(cluster, tmp_path / "cluster")


def forged(stolen: Authority, cluster: RunningCluster, jti: str, secret: bytes) -> str:
    """Sign a line with this id and the cluster's present CAs, whose certificates are public."""
    stolen.token_signer.trust(cluster.authority.ca_der_list)
    claims = cluster.claims(role="server")
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr("secrets.token_bytes", lambda _: secret)
        patched.setattr(token_module, "_jti", lambda *_: jti)
        line = stolen.token_signer.issue(claims)
    assert decode(line).claims.jti == jti
    return line


def secret_of(line: str) -> bytes:
    return base64.urlsafe_b64decode(line + "==")[-64:-32]


@pytest.mark.parametrize("stages", ["", "trust", "trust sign", "trust sign ended"])
async def test_stolen_keys_make_no_token_of_an_id(
    cluster: RunningCluster, rotation: Rotation, stages: str
) -> None:
    stolen = Authority.parse(cluster.authority.export())
    rotation.take(*stages.split())
    line = await cluster.token(role="server")
    jti = decode(line).claims.jti
    for server in rotation.servers():
        with pytest.raises(TokenInvalid, match=r"\Athe token is not valid\Z"):
            await server.validate(forged(stolen, cluster, jti, bytes(32)), "server")
        # The secret is all that the forgery lacks.
        await server.validate(forged(stolen, cluster, jti, secret_of(line)), "server")


async def test_stolen_keys_do_not_widen_a_token(
    cluster: RunningCluster, rotation: Rotation
) -> None:
    line = await cluster.token()
    wider = forged(cluster.authority, cluster, decode(line).claims.jti, secret_of(line))
    with pytest.raises(TokenInvalid, match="is for a worker"):
        await rotation.servers()[0].validate(wider, "server")


async def test_stolen_keys_do_not_move_a_token_to_the_next_ca(
    cluster: RunningCluster, rotation: Rotation
) -> None:
    stolen = Authority.parse(cluster.authority.export())
    line = await cluster.token(role="server")
    rotation.take("trust", "sign", "ended")
    moved = forged(stolen, cluster, decode(line).claims.jti, secret_of(line))
    with pytest.raises(TokenInvalid, match=r"\Athe token is not valid\Z"):
        await rotation.servers()[0].validate(moved, "server")


async def test_a_token_of_the_old_ca_is_refused_once_the_next_one_signs(
    cluster: RunningCluster, rotation: Rotation
) -> None:
    line = await cluster.token()
    rotation.take("trust")
    for stage in ("sign", "ended"):
        rotation.take(stage)
        for server in rotation.servers():
            with pytest.raises(
                TokenInvalid, match="belongs to a CA that has been replaced: make a new"
            ):
                await server.validate(line, "worker")


@pytest.mark.parametrize(
    ("before", "after"),
    [("", "trust cancelled"), ("trust", "cancelled"), ("trust", "sign ended")],
)
async def test_other_tokens_stay_good(
    cluster: RunningCluster, rotation: Rotation, before: str, after: str
) -> None:
    rotation.take(*before.split())
    line = await cluster.token()
    for stage in after.split():
        rotation.take(stage)
        for server in rotation.servers():
            await server.validate(line, "worker")


async def test_a_server_that_is_one_stage_behind_admits_new_tokens(
    cluster: RunningCluster, rotation: Rotation
) -> None:
    for stage in ("trust", "sign", "ended"):
        servers = rotation.servers()
        rotation.take(stage)
        line = await cluster.token()
        for server in servers:
            await server.validate(line, "worker")

"""Tokens of release 2d6d296 admit for its own records, until the CA is rotated: ADR 0023."""

from __future__ import annotations

import base64
import json
import time
from collections.abc import AsyncIterator
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from tests.boundary.real_core import RealCore, create_token, real_core
from zlayer_native.errors import TokenInvalid
from zlayer_native.node.enroll.control_state import CoreControlState
from zlayer_native.node.enroll.token_validator import TokenValidator

NOT_GENUINE = r"\Athe token is not valid\Z"


@pytest.fixture
async def core(tmp_path: Path) -> AsyncIterator[RealCore]:
    async with real_core(tmp_path) as running:
        yield running


@pytest.fixture
def key(core: RealCore, tmp_path: Path) -> Any:
    return load_pem_private_key((tmp_path / "cluster" / "token.key").read_bytes(), None)


def first_format(core: RealCore, key: Any, jti: str, role: str, *, age_s: int = 0) -> str:
    """Sign a line as release 2d6d296 did, with the CAs that the cluster has now."""
    made_s = int(time.time()) - age_s
    claims = {"cluster": core.cluster_id, "jti": jti, "iat": made_s, "exp": made_s + 3600}
    body = json.dumps({**claims, "role": role, "uses": 1, "labels": {}, "labels_allowed": []})
    cas = core.authority.ca_der_list
    content = base64.b64decode("zlt1") + len(body).to_bytes(2) + body.encode() + bytes([len(cas)])
    content += b"".join(len(ca).to_bytes(2) + ca for ca in cas)
    content += key.sign(b"zlayer-bootstrap-token\0" + content)
    return base64.urlsafe_b64encode(content).rstrip(b"=").decode()


async def validate(core: RealCore, line: str, role: str) -> str:
    validator = TokenValidator(core.authority, CoreControlState(core.server), now=time.time)
    return (await validator.validate(line, role))[0].jti


async def later_record(core: RealCore, role: str) -> str:
    """Make a record as the API of later releases does: in somebody's name."""
    command = create_token(role=role)
    await core.server.propose({"type": "by", "actor": "admin", "command": command})
    return str(command["jti"])


@pytest.mark.parametrize("role", ["worker", "server"])
async def test_only_a_record_of_that_release_admits(core: RealCore, key: Any, role: str) -> None:
    jti = await core.token(role=role)
    line = first_format(core, key, jti, role)
    assert await validate(core, line, role) == jti
    for other in (await later_record(core, role), "0" * 32):
        with pytest.raises(TokenInvalid, match=NOT_GENUINE):
            await validate(core, first_format(core, key, other, role), role)


async def test_an_old_format_token_is_validated_like_any_other(core: RealCore, key: Any) -> None:
    jti = await core.token()
    stranger = ed25519.Ed25519PrivateKey.generate()
    with pytest.raises(TokenInvalid, match=NOT_GENUINE):
        await validate(core, first_format(core, stranger, jti, "worker"), "worker")
    with pytest.raises(TokenInvalid, match="is for a worker"):
        await validate(core, first_format(core, key, jti, "server"), "server")
    with pytest.raises(TokenInvalid, match="expired at"):
        await validate(core, first_format(core, key, jti, "worker", age_s=3601), "worker")
    await core.server.propose({"type": "revoke_token", "jti": jti})
    with pytest.raises(TokenInvalid, match="was revoked"):
        await validate(core, first_format(core, key, jti, "worker"), "worker")


async def test_an_old_format_token_becomes_invalid_when_a_rotation_begins(
    core: RealCore, key: Any
) -> None:
    line = first_format(core, key, await core.token(role="server"), "server")
    start = {"type": "start_ca_rotation", "spread_ms": 0, **asdict(core.authority.make_next_ca())}
    for command in (start, {"type": "cancel_ca_rotation"}):
        await core.server.propose(command)
        with pytest.raises(TokenInvalid, match="expired when a rotation of the CA began"):
            await validate(core, line, "server")

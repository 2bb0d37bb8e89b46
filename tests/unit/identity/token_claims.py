"""Builds the claims of join tokens."""

from dataclasses import replace
from typing import Any

from zlayer_native.identity.claims import SignedClaims

NOW = 1_800_000_000


def claims(**fields: Any) -> SignedClaims:
    token = SignedClaims(
        cluster_id="c1",
        jti="0123456789abcdef" * 2,
        created_s=NOW,
        expires_s=NOW + 3600,
        uses_max=1,
        labels={},
        labels_allowed=(),
    )
    return replace(token, **fields)

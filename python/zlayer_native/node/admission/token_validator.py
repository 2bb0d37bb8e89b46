"""Validates a join token's signature and stored record, before it is redeemed through Raft."""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from zlayer_native.errors import KeyInUse, TokenUsedUp
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.claims import SignedClaims
from zlayer_native.identity.token import expired_token_error, unusable_token_error
from zlayer_native.node.admission.control_state import ControlState


class TokenValidator:
    """Checks tokens on the server, so that an invalid one costs no log entry.

    The redemption itself checks again: records here may be stale.
    """

    def __init__(
        self,
        authority: Authority,
        state: ControlState,
        *,
        now: Callable[[], float],
    ) -> None:
        self._authority = authority
        self._state = state
        self._now = now

    async def validate(self, line: str, *roles: str) -> tuple[SignedClaims, dict[str, Any]]:
        """Verify a token line, and return its claims and its record.

        Raises:
            TokenInvalid: the token does not admit a machine of one of these roles.
            IdentityError: this server's clock is behind.
        """
        token = self._authority.token_signer.verify(line, self._now())
        record = await self._record(token)
        if record["revoked"]:
            raise unusable_token_error(token.jti, "was revoked")
        created = datetime.fromtimestamp(record["created_ms"] / 1000, UTC)
        self._authority.check_clock(created)
        if self._now() * 1000 >= record["expires_ms"]:
            raise expired_token_error(token.jti, record["expires_ms"] / 1000, self._now())
        if record["role"] not in roles:
            wanted = " or ".join(roles)
            raise unusable_token_error(
                token.jti, f"is for a {record['role']}, but a {wanted} tried to use it"
            )
        return token, record

    async def _record(self, token: SignedClaims) -> dict[str, Any]:
        """Return a genuine token's record. A new token may not be replicated to this server yet."""
        record = self._state.token(token.jti)
        if record is None:
            await self._state.read_barrier()
            record = self._state.token(token.jti)
        if record is None:
            raise unusable_token_error(
                token.jti, "is not known to the cluster, or is no longer kept"
            )
        return record

    def check_key(self, token: SignedClaims, record: dict[str, Any], hashed: str) -> None:
        """Check that the token has a use left, or was already redeemed with this key.

        Raises:
            KeyInUse: the key belongs to the cluster's CA.
            TokenUsedUp: the token has no uses left.
        """
        if self._state.token_node(token.jti, hashed) is not None:
            return  # The same machine again: it gets the same result.
        if self._authority.is_own_key(hashed):
            raise KeyInUse(
                "a machine tried to enrol with one of the cluster's own keys", code="key_in_use"
            )
        # A used-up record never changes again, so a stale copy is good enough.
        if record["use_count"] >= record["uses_max"]:
            raise TokenUsedUp(f"token {token.jti} has no uses left", code="token_used_up")

"""Signing and verification of one cluster's bootstrap tokens."""

import hashlib
from collections.abc import Sequence

from cryptography.hazmat.primitives.asymmetric import ed25519

from zlayer_native.identity.claims import Claims, SignedClaims
from zlayer_native.identity.token import check_time, decode, encode, verify

#: Size of the cache of verified tokens. A fleet enrols with few tokens at a time.
_CACHE_SIZE_MAX = 16


class TokenSigner:
    """The signer of a cluster's bootstrap tokens. One for each `Authority`."""

    def __init__(
        self, cluster_id: str, key: ed25519.Ed25519PrivateKey, ca_ders: Sequence[bytes]
    ) -> None:
        self._cluster_id = cluster_id
        self._key = key
        self._ca_ders = ca_ders
        #: Results of `verify` under the current CAs, keyed by hash because the token is a secret.
        self._verified: dict[bytes, SignedClaims] = {}

    def __repr__(self) -> str:
        return f"TokenSigner({self._cluster_id!r})"

    @property
    def cluster_id(self) -> str:
        """Id of the cluster that the tokens are for."""
        return self._cluster_id

    def trust(self, ca_ders: Sequence[bytes]) -> None:
        """Replace the CAs that new tokens carry. The signing CA comes first."""
        self._ca_ders = ca_ders
        self._verified = {}

    def issue(self, claims: Claims) -> str:
        """Create a token with a new id. The returned string is secret, and is stored nowhere.

        Raises:
            InvalidRequest: the claims are out of their ranges, or do not fit into a line.
        """
        return encode(claims, self._cluster_id, self._key, self._ca_ders)

    def jti_of(self, line: str) -> str:
        """Return the id of a token that `issue` returned."""
        return decode(line).claims.jti

    def verify(self, line: str, now_s: float) -> SignedClaims:
        """Verify a token string; see `zlayer_native.identity.token.verify`."""
        cache = self._verified  # Read before the CAs, because `trust` replaces both.
        hashed = hashlib.sha256(line.encode(errors="surrogatepass")).digest()
        if (result := cache.get(hashed)) is not None:
            check_time(result, now_s)
            return result
        result = verify(line, self._key, self._cluster_id, self._ca_ders, now_s)
        if len(cache) >= _CACHE_SIZE_MAX:
            cache.clear()
        cache[hashed] = result
        return result

"""Bootstrap tokens: single-line strings with which a machine verifies its cluster and enrols.

    line    = URL-safe base64, no padding, of
    bytes   = magic and version (3) | claims | CA certificates | secret (32) | signature (32)
    claims  = u16 length | JSON
    CAs     = u8 count | (u16 length | DER) …
    signature = HMAC-SHA256 over "zlayer-bootstrap-token" 0x00 and every byte before it
    id      = 16 bytes of SHA-256 over "zlayer-token-id" 0x00 | CAs | secret

The secret is random and exists only in the token, so even a server's keys can't produce a token for
a given id, or change a token's CAs. The signature only keeps forged tokens away from the control
state.

The magic makes every line of this version begin with `zlt1`. The version fixes the algorithm: there
is no field for it that could be changed. The line is a secret. The control state decides whether it
is still accepted.
"""

import base64
import binascii
import hashlib
import hmac
import re
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ed25519

from zlayer_native.errors import IdentityError, InvalidRequest, TokenInvalid
from zlayer_native.identity.certificate import CA_CERTIFICATES_MAX, check_cas
from zlayer_native.identity.claims import (
    Claims,
    SignedClaims,
    claims_json,
    invalid_token_error,
    parse_claims,
)
from zlayer_native.identity.names import check_cluster_id
from zlayer_native.system.files.token_file import TOKEN_CHARACTERS_MAX

#: Seconds that a token may be from the future: servers' clocks differ a little.
_SKEW_SECS = 60

_MAGIC = base64.b64decode("zlt1")
_DOMAIN = b"zlayer-bootstrap-token\0"
_ID_DOMAIN = b"zlayer-token-id\0"
_ID_BYTES, _SECRET_BYTES, _SIGNATURE_BYTES = 16, 32, 32
_LINE = re.compile(r"[A-Za-z0-9_-]+")

_REFUSED = "the token is not valid"


@dataclass(frozen=True)
class UnverifiedToken:
    """A parsed token whose signature has not been checked. `cas` are the CAs to trust."""

    claims: SignedClaims
    cas: tuple[x509.Certificate, ...]

    def fingerprints(self) -> tuple[str, ...]:
        """Return the SHA-256 of each CA certificate, lower-case hex, for an operator to compare."""
        return tuple(ca.fingerprint(hashes.SHA256()).hex() for ca in self.cas)


def encode(
    claims: Claims, cluster_id: str, signer: ed25519.Ed25519PrivateKey, ca_ders: Sequence[bytes]
) -> str:
    """Create a token string with a new id. It is a secret: show it once, store it nowhere.

    Raises:
        InvalidRequest: the claims are out of their ranges, or too many labels for a line.
    """
    secret = secrets.token_bytes(_SECRET_BYTES)
    body = claims_json(claims, check_cluster_id(cluster_id), _jti(ca_ders, secret))
    parse_claims(body)
    content = _MAGIC + len(body).to_bytes(2, "big") + body + _encode_cas(ca_ders) + secret
    content += _signature(signer, content)
    line = base64.urlsafe_b64encode(content).rstrip(b"=").decode()
    if len(line) > TOKEN_CHARACTERS_MAX:
        raise InvalidRequest(
            f"the token would have {len(line)} characters, and the limit is"
            f" {TOKEN_CHARACTERS_MAX}: give it fewer or shorter labels",
            code="invalid",
        )
    return line


def decode(line: str) -> UnverifiedToken:
    """Parse a token without checking its signature, which a joining machine can't do.

    Raises:
        TokenInvalid: the line is not a complete token; the message says why.
    """
    try:
        claims, ca_ders, _ = _split(_decode_base64(line))
        return UnverifiedToken(parse_claims(claims), tuple(check_cas(ca_ders, "the token")))
    except (InvalidRequest, IdentityError) as error:
        raise TokenInvalid(f"this is not a usable token: {error}", code="token_invalid") from None


def verify(
    line: str,
    signer: ed25519.Ed25519PrivateKey,
    cluster_id: str,
    ca_ders: Sequence[bytes],
    now_s: float,
) -> SignedClaims:
    """Verify a token's format, signature, id, cluster, CA and validity period.

    Args:
        line: the token as received.
        signer: key of the cluster's token signer.
        cluster_id: id of this cluster.
        ca_ders: CA certificates of this cluster, the signing one first.
        now_s: Unix seconds.

    Raises:
        TokenInvalid: the token is rejected. If this cluster did not sign it, the message is the
            same for every cause, and `__cause__` has the reason for the log. A genuine token gets a
            specific message. The code is `wrong_cluster` if the token names another cluster, and
            either carries that cluster's CA or was signed by this cluster.
    """
    try:
        content = _decode_base64(line)
        claims, carried, secret = _split(content)
        token = parse_claims(claims)
        # Another cluster's signature can't be checked here. A token of ours with an altered cluster
        # id still carries our CA, and gets no special error.
        if token.cluster_id != cluster_id and not set(carried) & set(ca_ders):
            raise _wrong_cluster_error()
        signed, signature = content[:-_SIGNATURE_BYTES], content[-_SIGNATURE_BYTES:]
        if not hmac.compare_digest(signature, _signature(signer, signed)):
            raise invalid_token_error("it was not signed by this cluster")
        if token.jti != _jti(carried, secret):
            raise invalid_token_error(
                "the token has this cluster's signature, but its id does not match its content"
            )
    except InvalidRequest as error:
        raise generic_token_error() from error
    if token.cluster_id != cluster_id:
        raise _wrong_cluster_error()
    if ca_ders[0] not in carried:
        raise unusable_token_error(
            token.jti, "belongs to a CA that has been replaced: make a new token"
        )
    check_time(token, now_s)
    return token


def generic_token_error() -> TokenInvalid:
    """Return the error for a forged or malformed token. Its text never reveals the cause."""
    return TokenInvalid(_REFUSED, code="token_invalid")


def unusable_token_error(jti: str, reason: str) -> TokenInvalid:
    """Return the error for a genuine token that can't be used, at least by this machine.

    Args:
        jti: id of the token.
        reason: continues a sentence that begins with the token.
    """
    return TokenInvalid(f"{_REFUSED}: {jti} {reason}", code="token_invalid")


def expired_token_error(jti: str, expires_s: float, now_s: float) -> TokenInvalid:
    """Return the error for a genuine token that has expired. Times are Unix seconds."""
    ended, now = (datetime.fromtimestamp(seconds, UTC) for seconds in (expires_s, now_s))
    return unusable_token_error(
        jti, f"expired at {ended:%F %T}, and it is {now:%F %T} UTC in the cluster"
    )


def _encode_cas(ca_ders: Sequence[bytes]) -> bytes:
    return bytes([len(ca_ders)]) + b"".join(len(ca).to_bytes(2, "big") + ca for ca in ca_ders)


def _jti(ca_ders: Sequence[bytes], secret: bytes) -> str:
    return hashlib.sha256(_ID_DOMAIN + _encode_cas(ca_ders) + secret).digest()[:_ID_BYTES].hex()


def _signature(signer: ed25519.Ed25519PrivateKey, content: bytes) -> bytes:
    # An Ed25519 key is 32 random bytes, in a form that a passphrase can seal (PKCS #8).
    return hmac.digest(signer.private_bytes_raw(), _DOMAIN + content, "sha256")


def _wrong_cluster_error() -> TokenInvalid:
    return TokenInvalid("the token is for another cluster", code="wrong_cluster")


def check_time(token: SignedClaims, now_s: float) -> None:
    """Check that a genuine token is valid at this time, in Unix seconds.

    Raises:
        TokenInvalid: it is not valid yet, or has expired.
    """
    if token.created_s > now_s + _SKEW_SECS:
        made = datetime.fromtimestamp(token.created_s, UTC)
        raise unusable_token_error(
            token.jti, f"is not valid before {made:%F %T} UTC by the cluster's clock"
        )
    if now_s >= token.expires_s:
        raise expired_token_error(token.jti, token.expires_s, now_s)


def _decode_base64(line: str) -> bytes:
    if len(line) > TOKEN_CHARACTERS_MAX:
        raise invalid_token_error(f"it is longer than {TOKEN_CHARACTERS_MAX} characters")
    if not _LINE.fullmatch(line):
        raise invalid_token_error(
            "it has characters that are not URL-safe base64 (white space, padding?)"
        )
    try:
        content = base64.urlsafe_b64decode(line + "=" * (-len(line) % 4))
    except binascii.Error:
        raise invalid_token_error("it is truncated") from None
    # Decoding ignores spare bits in the last character; allow only the canonical encoding.
    if base64.urlsafe_b64encode(content).rstrip(b"=") != line.encode():
        raise invalid_token_error("its last character was altered")
    return content


def _split(content: bytes) -> tuple[bytes, list[bytes], bytes]:
    """Split the bytes into claims, CA certificates and secret, whose lengths must add up."""
    if not content.startswith(_MAGIC):
        raise invalid_token_error("it does not begin with zlt1: not a token, or of a newer version")
    reader = _Reader(content[len(_MAGIC) : -_SIGNATURE_BYTES])
    claims = reader.take(reader.number(2))
    count = reader.number(1)
    if not 1 <= count <= CA_CERTIFICATES_MAX:
        raise invalid_token_error("it carries no CA certificate, or too many")
    ca_ders = [reader.take(reader.number(2)) for _ in range(count)]
    secret = reader.take(_SECRET_BYTES)
    if reader.rest():
        raise invalid_token_error("it has unexpected trailing bytes")
    return claims, ca_ders, secret


class _Reader:
    """A cursor that consumes bytes from the front of a buffer."""

    def __init__(self, content: bytes) -> None:
        self._content = content
        self._offset = 0

    def take(self, count: int) -> bytes:
        taken = self._content[self._offset : self._offset + count]
        if len(taken) != count:
            raise invalid_token_error("it is truncated")
        self._offset += count
        return taken

    def number(self, width: int) -> int:
        return int.from_bytes(self.take(width), "big")

    def rest(self) -> bytes:
        return self._content[self._offset :]

"""Certificate signing requests. Only the public key is used; all other fields must be empty.

The order of checks is fixed, cheap ones first: length, DER, exactly P-256, nothing requested,
signature.
"""

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native.errors import InvalidRequest
from zlayer_native.identity.der import element, elements
from zlayer_native.identity.keys import is_p256, public_der

#: Maximum size of a request in bytes. A P-256 request has about 200.
CSR_BYTES_MAX = 1024

_NO_ATTRIBUTES = b"\xa0\x00"
_ECDSA_WITH_SHA256 = bytes.fromhex("300a06082a8648ce3d040302")


def new_csr(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Create a DER-encoded request for this key, with no subject or extensions."""
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)


def check_csr(content: bytes) -> ec.EllipticCurvePublicKey:
    """Return the request's public key, after a check that its holder has the private one.

    Raises:
        InvalidRequest: code `csr_refused`; the request differs from what `new_csr` creates.
    """
    if len(content) > CSR_BYTES_MAX:
        raise _csr_error(f"it is longer than {CSR_BYTES_MAX} bytes")
    try:
        return _check(content)
    except InvalidRequest:
        raise
    except KeyboardInterrupt, SystemExit:
        raise
    # The bytes are hostile and the parser is native code, whose panics are no `Exception`.
    except BaseException as error:
        raise _csr_error("it is not a DER-encoded PKCS #10 request") from error


def _check(content: bytes) -> ec.EllipticCurvePublicKey:
    request = x509.load_der_x509_csr(content)
    key = request.public_key()
    if not (isinstance(key, ec.EllipticCurvePublicKey) and is_p256(key)):
        raise _csr_error("the key is not P-256")
    _check_encoding(content, key)
    if request.is_signature_valid is not True:
        raise _csr_error("the signature does not match the key")
    return key


def _check_encoding(content: bytes, key: ec.EllipticCurvePublicKey) -> None:
    """Refuse what the parser tolerates: a compressed point, explicit parameters, attributes."""
    _, _, body, end = element(content)
    if end != len(content):
        raise _csr_error("it has trailing bytes")
    (_, _, information), (_, algorithm, _), (_, _, signature) = elements(body)
    _version, _subject, (_, public, _), *attributes = elements(information)
    if public != public_der(key):
        raise _csr_error("the key is not an uncompressed point on a named curve")
    if [encoded for _, encoded, _ in attributes] != [_NO_ATTRIBUTES]:
        raise _csr_error("it requests an extension or an attribute")
    if algorithm != _ECDSA_WITH_SHA256:
        raise _csr_error("the signature is not ecdsa-with-SHA256")
    # The first byte of a bit string counts its unused bits; a signature has none.
    if not signature.startswith(b"\0"):
        raise _csr_error("the signature is malformed: its bit string has unused bits")


def _csr_error(reason: str) -> InvalidRequest:
    return InvalidRequest(
        f"the certificate signing request (CSR) is refused: {reason}", code="csr_refused"
    )
